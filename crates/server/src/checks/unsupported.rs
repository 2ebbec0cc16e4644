//! Fields of Consul's registrations without which the result would be wrong. They are refused over
//! HTTP. In a file they give a warning, because earlier releases have started with such files.

use super::definition::Source;
use super::document::Fields;

/// Services with the same ID in two namespaces would replace each other.
pub fn check_namespace(fields: &Fields, source: Source) -> Result<(), String> {
    for name in ["Namespace", "Partition"] {
        let is_default =
            |text: &str| text.is_empty() || text.trim().eq_ignore_ascii_case("default");
        if fields.value(name).is_some_and(|value| !value.as_str().is_some_and(is_default)) {
            refuse(fields, source, name, "\"default\", as there is no other")?;
        }
    }
    Ok(())
}

/// A service has one port: `Port`, or else the default among Consul's named `Ports`.
pub fn service_port(fields: &Fields, source: Source) -> Result<u16, String> {
    if let Some(port @ 1..) = fields.number("Port")? {
        return Ok(port);
    }

    // Lookups would send the clients of such a service to port 0.
    if fields.is_set("SocketPath") {
        let expected = "Port instead, as a service has one address and one port";
        refuse(fields, source, "SocketPath", expected)?;
    }
    if !fields.is_set("Ports") {
        return Ok(0);
    }

    match default_port(fields, source) {
        // What an earlier release has saved must still open.
        Err(error) if source == Source::Saved => {
            fields.note(format!("{error}; it is ignored"));
            Ok(0)
        }
        found => found,
    }
}

pub(super) fn warn_of_other_ports(fields: &Fields, served: u16) {
    let named = fields.objects("Ports").map_or(1, |ports| ports.len());
    if named + usize::from(fields.is_set("Port")) > 1 {
        fields
            .note(format!("a service has one port, so despite its Ports only {served} is served"));
    }
}

fn default_port(fields: &Fields, source: Source) -> Result<u16, String> {
    const ONE_DEFAULT: &str = "exactly one port with Default set to true";

    let mut all = Vec::new();
    let mut defaults = Vec::new();
    for named in fields.objects("Ports")? {
        let port = named.number("Port")?.filter(|port| *port > 0);
        let port = port.ok_or_else(|| named.refuse("Port", "a number from 1 to 65535"))?;
        all.push(port);
        defaults.extend(named.flag("Default")?.then_some(port));
    }

    let refusal = || fields.refuse("Ports", ONE_DEFAULT);
    let port = *defaults.first().or(all.first()).ok_or_else(refusal)?;
    match defaults.len() {
        1 => {}
        _ if source == Source::Http => return Err(refusal()),
        _ => fields.warn("Ports", &format!("{ONE_DEFAULT}; {port} is served")),
    }
    Ok(port)
}

fn refuse(fields: &Fields, source: Source, name: &str, expected: &str) -> Result<(), String> {
    if source == Source::Http {
        return Err(fields.refuse(name, expected));
    }
    fields.warn(name, &format!("{expected}; it is ignored"));
    Ok(())
}
