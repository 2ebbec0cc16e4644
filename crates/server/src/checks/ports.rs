//! Reads the ports of a service: `Port`, and Consul's named `Ports`.

use std::collections::BTreeSet;

use tidings::services::NamedPort;

use super::definition::Source;
use super::unsupported::refuse;
use crate::document::Fields;

/// The port for clients that name none: `Port`, or else the default among `Ports`.
pub fn service_port(fields: &Fields, source: Source) -> Result<u16, String> {
    if let Some(port @ 1..) = fields.number("Port")? {
        return Ok(port);
    }

    // Lookups would send the clients of such a service to port 0.
    if fields.is_set("SocketPath") {
        refuse(
            fields,
            source,
            "SocketPath",
            "Port instead, as lookups give an address and a port",
        )?;
    }
    if !fields.is_set("Ports") {
        return Ok(0);
    }

    match default_port(fields, source) {
        // What an earlier release has saved must still open. `named_ports` warns of it.
        Err(_) if source == Source::Saved => Ok(0),
        found => found,
    }
}

/// An invalid list gives only a warning, because `Port` then applies, and saved services can have any.
pub fn named_ports(fields: &Fields) -> Vec<NamedPort> {
    if !fields.is_set("Ports") {
        return Vec::new();
    }
    let ports = read(fields).unwrap_or_else(|error| {
        fields.note(format!("{error}; Ports is ignored"));
        Vec::new()
    });

    let mut names = BTreeSet::from([String::new()]);
    if !ports.iter().all(|named| names.insert(named.name.to_lowercase())) {
        fields.warn("Ports", "a name of its own for each port");
    }
    ports
}

fn read(fields: &Fields) -> Result<Vec<NamedPort>, String> {
    let read_one = |named: &Fields| {
        let port = named.number("Port")?.filter(|port| *port > 0);
        let port = port.ok_or_else(|| named.refuse("Port", "a number from 1 to 65535"))?;
        // A name that is no string counts as missing, which `named_ports` warns of.
        let name = named.word("Name").ok().flatten().unwrap_or_default();
        let is_default = named.flag("Default")?;
        named.note_unused("a port", "");
        Ok(NamedPort { name, port, is_default })
    };
    fields.objects("Ports")?.iter().map(read_one).collect()
}

fn default_port(fields: &Fields, source: Source) -> Result<u16, String> {
    const ONE_DEFAULT: &str = "exactly one port with Default set to true";

    let all = read(fields)?;
    let defaults = Vec::from_iter(all.iter().filter(|named| named.is_default));

    let refusal = || fields.refuse("Ports", ONE_DEFAULT);
    let port = defaults.first().copied().or(all.first()).ok_or_else(refusal)?.port;
    match defaults.len() {
        1 => {}
        _ if source == Source::Http => return Err(refusal()),
        _ => fields.warn("Ports", &format!("{ONE_DEFAULT}; {port} is the default")),
    }
    Ok(port)
}
