//! Turns a server of federated datacenters into a gateway.

use std::net::{IpAddr, Ipv4Addr};

use serde_json::Value;

use super::{DATA_DIR, Judged, Translation, invalid, needless, one_ip, texts, unsupported};
use crate::config::contact;

impl Translation<'_> {
    pub(super) fn wan(&mut self, key: &str, value: &Value) -> Result<String, Judged> {
        if !JOINS.iter().any(|join| self.is_on(join)) {
            return Err(needless("no setting joins another datacenter"));
        }
        match key {
            "advertise_addr_wan" => self.set("wan_advertise", &address(value)?.to_string()),
            "serf_wan" => self.gateway(),
            _ => {
                let host = |seed: &String| {
                    let addr = contact(seed.trim()).ok_or_else(|| unsupported(BY_NAME))?;
                    let (host, _consul_port) =
                        addr.rsplit_once(':').ok_or_else(|| invalid("HOST"))?;
                    Ok(host.to_owned())
                };
                let hosts = texts(value)?.iter().map(host).collect::<Result<_, Judged>>()?;
                let (gateway, seeds) = (self.gateway()?, self.extend("wan_join", hosts)?);
                Ok(format!("{seeds} and {gateway}"))
            }
        }
    }

    fn gateway(&mut self) -> Result<String, Judged> {
        let given = self.last.get("serf_wan").map(|value| address(value)).transpose()?;
        let wan = self.set("wan", &given.unwrap_or(Ipv4Addr::UNSPECIFIED.into()).to_string())?;
        self.set("data_dir", DATA_DIR)?;
        let keyring = self.set("wan_keyring", KEYRING)?;
        Ok(format!(
            "{wan} with {keyring}, a new key for all gateways; other sites get only discovery until \
             you set `wan_access`"
        ))
    }
}

fn address(value: &Value) -> Result<IpAddr, Judged> {
    match value.as_str().is_some_and(|text| text.contains("{{")) {
        true => Err(unsupported("the address of a gateway takes no template; name an IP address")),
        false => one_ip(value),
    }
}

const JOINS: [&str; 2] = ["retry_join_wan", "start_join_wan"];
const KEYRING: &str = "/etc/tidings/wan.key";
const BY_NAME: &str = "name the gateways of other sites in `wan_join`, as HOST or HOST:PORT";
