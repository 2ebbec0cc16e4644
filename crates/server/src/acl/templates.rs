//! The rules of Consul's templated policies. Service and node identities stand for two of them.

use super::rules::Level::{Read, Write};
use super::rules::Resource::{Acl, Agent, Key, Node, Query, Service};
use super::rules::{Rule, quoted};
use super::validating::{check_word, invalid};
use super::{AclError, TemplatedPolicy};

const SERVICE: &str = "builtin/service";
const NODE: &str = "builtin/node";

impl TemplatedPolicy {
    /// The service that it may register, like a service identity.
    pub fn service(&self) -> Option<&str> {
        self.name.as_deref().filter(|_| self.template == SERVICE)
    }

    /// `None` if the template is unknown.
    pub(super) fn rules(&self) -> Option<Vec<Rule>> {
        let name = self.name.as_deref().unwrap_or_default();
        let of_nomad = |own: Rule| {
            vec![Rule::all(Agent, Read), Rule::all(Node, Read), Rule::all(Service, Write), own]
        };

        Some(match self.template.as_str() {
            SERVICE => of_service(name),
            NODE => of_node(name),
            "builtin/dns" => {
                [Node, Service, Query].map(|resource| Rule::all(resource, Read)).into()
            }
            "builtin/nomad-server" => of_nomad(Rule::all(Acl, Write)),
            "builtin/nomad-client" => of_nomad(Rule::all(Key, Read)),
            _ => return None,
        })
    }

    pub(super) fn check(&self) -> Result<(), AclError> {
        if self.rules().is_none() {
            return invalid(format!(
                "templated policy {}: expected {SERVICE}, {NODE}, builtin/dns, builtin/nomad-server \
                 or builtin/nomad-client, as there is no service mesh",
                quoted(&self.template)
            ));
        }
        if [SERVICE, NODE].contains(&self.template.as_str()) {
            let what = format!("the variable `name` of {} is", self.template);
            check_word(&what, self.name.as_deref().unwrap_or_default(), "-_.")?;
        }
        Ok(())
    }
}

pub(super) fn of_service(name: &str) -> Vec<Rule> {
    vec![
        Rule::exact(Service, name, Write),
        Rule::exact(Service, &format!("{name}-sidecar-proxy"), Write),
        Rule::all(Service, Read),
        Rule::all(Node, Read),
    ]
}

pub(super) fn of_node(name: &str) -> Vec<Rule> {
    vec![Rule::exact(Node, name, Write), Rule::all(Service, Read)]
}
