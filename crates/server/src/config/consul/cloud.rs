//! Translates cloud auto-join into a call of `discover`, the command of the library that Consul uses.

use regex_lite::Regex;

/// The command, and whether it has all of the query. `None` if that is malformed.
pub(super) fn command(query: &str) -> Option<(Vec<String>, bool)> {
    let pair = Regex::new(r#"^(\w+)=(?:"(?:[^"\\]|\\.)*"|[^\s"]*)(?:\s+|$)"#).expect("it is fixed");
    let mut command = vec!["discover".to_owned(), "addrs".to_owned()];
    let (mut rest, mut is_whole) = (query, true);
    while !rest.is_empty() {
        let found = pair.captures(rest)?;
        match PUBLIC_KEYS.split(' ').any(|key| *key == found[1]) {
            true => command.push(found[0].trim_end().to_owned()),
            false => is_whole = false,
        }
        rest = &rest[found[0].len()..];
    }
    command.iter().any(|it| it.starts_with("provider=")).then_some((command, is_whole))
}

/// Any other key may hold a secret.
const PUBLIC_KEYS: &str = "provider region tag_key tag_value tag_name addr_type address_type \
    service ecs_cluster ecs_family project project_id project_name zone_pattern label_key label_value \
    credentials_file tenant_id client_id subscription_id resource_group vm_scale_set environment \
    kubeconfig namespace label_selector field_selector host_network domain timeout v4 v6 \
    datacenter category_name host organization";
