//! The flags that describe a policy, a role or a token, and how they change its JSON.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tidings_server::failure::Failure;
use tidings_server::text;

use super::records::{self, GRANTS};
use crate::flags::word;

#[derive(clap::Args, Debug)]
pub(crate) struct Description {
    /// A description of what it is for.
    #[arg(long, value_name = "TEXT")]
    description: Option<String>,
}

#[derive(clap::Args, Debug)]
pub(crate) struct PolicyFields {
    /// The file with the rules in HCL or JSON, or `-` for standard input.
    #[arg(long, value_name = "FILE")]
    rules: Option<PathBuf>,
    #[command(flatten)]
    description: Description,
    /// Let the rules apply only in this datacenter, or in all if it is empty. Repeatable.
    #[arg(long, value_name = "NAME", value_parser = word)]
    datacenter: Option<Vec<String>>,
}

#[derive(clap::Args, Debug)]
pub(crate) struct Grants {
    #[command(flatten)]
    description: Description,
    /// The name of a policy. Repeatable.
    #[arg(long, value_name = "NAME")]
    policy: Vec<String>,
    /// Permission to register this service, and to read all services and nodes. Repeatable.
    #[arg(long, value_name = "NAME[:DATACENTER,...]", value_parser = service_identity)]
    service_identity: Vec<Value>,
    /// Permission to write this node, and to read all services. Repeatable.
    #[arg(long, value_name = "NAME:DATACENTER", value_parser = node_identity)]
    node_identity: Vec<Value>,
}

#[derive(clap::Args, Debug)]
pub(crate) struct NewToken {
    #[command(flatten)]
    grants: Grants,
    /// The name of a role. Repeatable.
    #[arg(long, value_name = "NAME")]
    role: Vec<String>,
    /// How long the token is valid, such as 8h [default: until it is deleted].
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    ttl: Option<String>,
    /// The UUID by which lists and the audit log name the token [default: a random one].
    #[arg(long, value_name = "UUID", value_parser = word)]
    accessor: Option<String>,
    /// Take the secret from this file, or from standard input with `-` [default: a random one].
    #[arg(long, value_name = "FILE")]
    secret_file: Option<PathBuf>,
}

impl Description {
    pub(super) fn apply(self, record: &mut Value) {
        set(record, "Description", self.description);
    }
}

impl PolicyFields {
    pub(super) fn apply(self, policy: &mut Value) -> Result<(), Failure> {
        self.description.apply(policy);
        set(policy, "Rules", self.rules.map(|path| read("--rules", &path)).transpose()?);
        if let Some(names) = self.datacenter {
            policy["Datacenters"] = names.into_iter().filter(|name| !name.is_empty()).collect();
        }
        Ok(())
    }
}

impl Grants {
    pub(super) fn apply(
        self,
        roles: &[String],
        remove: bool,
        record: &mut Value,
    ) -> Result<(), Failure> {
        self.description.apply(record);
        let links =
            |names: &[String]| names.iter().map(|it| json!({ "Name": text::trim(it) })).collect();
        let given = [links(&self.policy), links(roles), self.service_identity, self.node_identity];
        for ((list, field), given) in GRANTS.into_iter().zip(given) {
            for item in given {
                let (before, name) = (records::items(record, list), records::text(&item, field));
                let mut after = before.to_vec();
                after.retain(|other| !records::text(other, field).eq_ignore_ascii_case(name));
                if remove && after.len() == before.len() {
                    let text = format!("{name:?} is not among its {list}, so nothing was changed");
                    return Err(Failure::Failed(text));
                }
                after.extend((!remove).then_some(item));
                record[list] = after.into();
            }
        }
        Ok(())
    }
}

impl NewToken {
    pub(super) fn body(self) -> Result<Value, Failure> {
        let secret = read_secret(self.secret_file.as_deref())?;
        let mut token =
            json!({ "AccessorID": self.accessor, "SecretID": secret, "ExpirationTTL": self.ttl });
        self.grants.apply(&self.role, false, &mut token)?;
        Ok(token)
    }
}

/// An option that was omitted keeps the field as it is.
pub(super) fn set(record: &mut Value, field: &str, option: Option<String>) {
    if let Some(text) = option {
        record[field] = text.into();
    }
}

pub(super) fn read_secret(path: Option<&Path>) -> Result<Option<String>, Failure> {
    path.map(|path| Ok(text::trim(&read("--secret-file", path)?).to_owned())).transpose()
}

/// Refuses an empty text, which is what a failed command leaves in a pipe.
fn read(flag: &str, path: &Path) -> Result<String, Failure> {
    let content = match path.to_str() {
        Some("-") => text::read_from(std::io::stdin().lock(), INPUT_BYTES_MAX),
        _ => text::read(&text::path(path)),
    };
    match content {
        Ok(content) if !text::trim(&content).is_empty() => Ok(content),
        Ok(_) => Err(Failure::Misuse(format!("{flag}: the file is empty"))),
        Err(error) => Err(Failure::Misuse(format!("{flag}: cannot read the file: {error}"))),
    }
}

fn service_identity(typed: &str) -> Result<Value, String> {
    let (name, datacenters) = typed.split_once(':').unwrap_or((typed, ""));
    let datacenters: Vec<_> = datacenters.split_terminator(',').map(text::trim).collect();
    match text::trim(name) {
        "" => Err("expected the name of a service".to_owned()),
        name => Ok(json!({ "ServiceName": name, "Datacenters": datacenters })),
    }
}

fn node_identity(typed: &str) -> Result<Value, &'static str> {
    let (name, datacenter) =
        typed.rsplit_once(':').ok_or("expected NAME:DATACENTER such as web-1:dc1")?;
    Ok(json!({ "NodeName": text::trim(name), "Datacenter": text::trim(datacenter) }))
}

/// To the API, zero means that the token never expires.
fn lifetime(typed: &str) -> Result<String, &'static str> {
    let time = tidings_settings::duration::parse(typed).filter(|time| !time.is_zero());
    time.map(|_| typed.to_owned()).ok_or("expected a duration above zero such as 8h")
}

const INPUT_BYTES_MAX: u64 = 1 << 20;
