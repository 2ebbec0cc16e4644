//! Translates the templates of go-sockaddr that select an address by one interface or one network.

use crate::config::interfaces::Among;

/// `None` if the template means something that `bind` cannot say.
pub(super) fn selected(template: &str) -> Option<Among> {
    let inner = template.trim().strip_prefix("{{")?.strip_suffix("}}")?.trim_matches('-');
    let steps: Vec<Vec<&str>> = steps(inner).map(words).collect();
    let (source, rest) = steps.split_first()?;
    let all = match (source.as_slice(), rest) {
        (["GetPrivateIP"], []) => return Some(Among::Private),
        (["GetPublicIP"], []) => return Some(Among::Public),
        (["GetInterfaceIP", name], []) => return interface(name),
        (["GetPrivateInterfaces"], _) => Some(Among::Private),
        (["GetPublicInterfaces"], _) => Some(Among::Public),
        (["GetDefaultInterfaces"], _) => Some(Among::DefaultRoute),
        (["GetAllInterfaces"], _) => None,
        _ => return None,
    };
    let (last, filters) = rest.split_last()?;
    let mut narrowed = Vec::new();
    for filter in filters {
        match filter.as_slice() {
            ["include", "name", name] => narrowed.push(interface(name)?),
            ["include", "network", network] => narrowed.push(Among::Network(network.parse().ok()?)),
            other if IMPLIED.contains(&&*other.join(" ").to_lowercase()) => {}
            _ => return None,
        }
    }
    let is_address = matches!(last.as_slice(), ["attr", "address"] | ["join", "address", "", ""]);
    narrowed.pop().or(all).filter(|_| is_address && narrowed.is_empty())
}

/// Splits at each `|` outside quotes.
fn steps(pipeline: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    pipeline.split(move |letter| {
        is_quoted ^= QUOTES.contains(&letter);
        letter == '|' && !is_quoted
    })
}

fn words(step: &str) -> Vec<&str> {
    step.split_whitespace().map(|word| word.trim_matches(QUOTES)).collect()
}

/// The name is a regular expression. Without a `$` or a number, it stands for several interfaces.
fn interface(pattern: &str) -> Option<Among> {
    let is_whole = pattern.ends_with('$')
        || pattern == "lo"
        || pattern.contains(|it: char| it.is_ascii_digit());
    let among = Among::parse(pattern.trim_start_matches('^').trim_end_matches('$'))?;
    (is_whole && matches!(among, Among::Interface(_))).then_some(among)
}

const QUOTES: [char; 2] = ['"', '`'];
/// Steps that ask for what the agent prefers anyway.
const IMPLIED: [&str; 10] = [
    "include type ip",
    "include type ipv4",
    "exclude type ipv6",
    "include flags up",
    "include flags forwardable",
    "include flags forwardable|up",
    "include flags up|forwardable",
    "sort default",
    "sort default,type,size",
    "limit 1",
];

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPLATES: [(&str, &str); 11] = [
        ("{{GetPrivateIP}}", "private"),
        ("{{- GetPublicIP -}}", "public"),
        ("{{ GetInterfaceIP `eth0` }}", "eth0"),
        (r#"{{ GetAllInterfaces | include "network" "fd00::/8" | attr "address" }}"#, "fd00::/8"),
        (r#"{{ GetAllInterfaces | include "name" "^br$" | join "address" " " }}"#, "br"),
        (r#"{{GetPrivateInterfaces|include "flags" "forwardable|up"|attr "address"}}"#, "private"),
        (r#"{{ GetDefaultInterfaces | limit 1 | attr "address" }}"#, "default-route"),
        (r#"{{ GetInterfaceIP "^eth" }}"#, ""),
        (r#"{{ GetInterfaceIP "eth0|eth1" }}"#, ""),
        (r#"{{ GetPrivateInterfaces | exclude "name" "eth0" | attr "address" }}"#, ""),
        (r#"{{ GetPrivateInterfaces | include "type" "IPv6" | attr "address" }}"#, ""),
    ];

    #[test]
    fn a_template_is_translated_only_if_it_keeps_its_meaning() {
        for (template, meant) in TEMPLATES {
            assert_eq!(selected(template), Among::parse(meant), "{template}");
        }
    }

    #[test]
    fn an_unknown_step_anywhere_prevents_the_translation() {
        for (template, _) in TEMPLATES {
            for at in 0..template.len() {
                let changed = format!("{} | offset 1 | {}", &template[..at], &template[at..]);
                assert_eq!(selected(&changed), None, "{changed}");
            }
        }
    }
}
