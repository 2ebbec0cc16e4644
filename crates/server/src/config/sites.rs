//! The settings of a gateway to other sites.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use ipnet::IpNet;
use tidings::signatures::{Signatures, Signing};
use tidings::sites::Gateway;
use tidings_proto::limits::{KEY_BYTES_MAX, NAME_BYTES_MAX};

use super::kinds::{KEYRING, Kind, exact, networks, path, port, trimmed, word};
use super::row::settings;
use super::{Loaded, Settings, bare_ip, contact_at, is_datacenter, join};
use crate::failure::Failure;

settings! {
    pub struct SiteSettings [sites] {
        pub bind: Option<SocketAddr> => {
            "wan", port("IP:PORT such as 0.0.0.0:7947, or off", PORT_DEFAULT), Restart,
            flag("--wan", "IP[:PORT]", "Be a gateway to other sites (WAN federation), at this \
                address; needs --data-dir [default: off]"),
            about("With an address, the agent is a gateway to other sites (WAN federation). The \
                gateways of all sites form a cluster of their own, the WAN pool. It needs an \
                explicit `data_dir`, and the port defaults to 7947.")
        };
        advertise: Option<String> => {
            "wan_advertise", advertised().or_none("auto"), Restart,
            about("The address at which other gateways reach this one.")
        };
        pub join: Vec<String> => {
            "wan_join", trimmed("HOST:PORT such as 10.1.0.7:7947", contact).list(), Restart,
            flag("--wan-join", "HOST:PORT",
                "A gateway of another site, retried forever; may be repeated"),
            about("Gateways of other sites. If none answers, this gateway starts a WAN pool \
                within 30 s, and keeps trying them.")
        };
        pub keyring: Option<PathBuf> => {
            "wan_keyring", path(KEYRING), Restart,
            flag("--wan-keyring", "FILE",
                "Encrypt between gateways with the keys of this file, the same in all sites"),
            about("The keys that encrypt the WAN pool, which are the same in all sites. Without \
                them, `wan` must be on loopback, unless `plaintext` is set. A reload reads the \
                file again, although another path needs a restart.")
        };
        allow: Vec<IpNet> => {
            "wan_allow", networks(), Restart,
            about("The networks that the WAN pool may use, which must include this gateway's. \
                Without a list, it may use all.")
        };
        pub certificate: Option<PathBuf> => {
            "wan_certificate", path(OF_AUTHORITY), Restart,
            about("This gateway's certificate for the name `NODE.SITE`. With it, \
                `wan_authorities` and `wan_keyring`, the WAN pool requires certificates. A \
                reload reads the file again, although another path needs a restart.")
        };
        authorities: Option<PathBuf> => {
            "wan_authorities", path(OF_AUTHORITY), Restart,
            about("The authorities file with the CAs that the WAN pool trusts.")
        };
        pub access: WanAccess => {
            "wan_access", access(), Restart,
            about("What other sites may do in this one.")
        };
        /// Each site with a prefix of its keys.
        keep: Vec<(String, String)> => {
            "wan_keep", kept_prefixes(), Restart,
            about("The prefixes of other sites whose keys this gateway keeps on disk, such as \
                `west:config/`.")
        };
    }
}

/// What other sites may do here. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum WanAccess {
    /// The catalog, health and DNS.
    #[default]
    Discovery,
    /// Keys and sessions too.
    Read,
    Write,
}

impl SiteSettings {
    /// `None` unless the pool requires signatures.
    pub fn signing(&self) -> Option<Signing> {
        Some(Signing::new(
            Signatures::Require,
            self.certificate.as_ref()?,
            self.authorities.as_ref()?,
        ))
    }

    pub(super) fn gateway(&self) -> Option<Gateway> {
        let mut gateway = Gateway::new(self.bind?).hosted().join(&self.join);
        gateway = self.advertise.iter().fold(gateway, Gateway::advertise);
        gateway = self.keyring.iter().fold(gateway, Gateway::keyring);
        gateway = self.signing().into_iter().fold(gateway, Gateway::signatures);
        let keep =
            |gateway: Gateway, (site, prefix): &(String, String)| gateway.keep(site, &**prefix);
        Some(self.keep.iter().fold(gateway.allow_networks(&self.allow), keep))
    }
}

impl fmt::Display for WanAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            WanAccess::Discovery => "discovery",
            WanAccess::Read => "read",
            WanAccess::Write => "write",
        })
    }
}

/// Reads the address of a gateway in the pool. The port is optional.
pub fn contact(text: &str) -> Option<String> {
    contact_at(text, PORT_DEFAULT)
}

/// Checks these settings against each other, the data directory and the names.
pub(super) fn check(loaded: &Loaded) -> Result<(), Failure> {
    let Settings { sites, data_dir, plaintext, name, datacenter, .. } = &loaded.settings;
    let Some(bind) = sites.bind else { return Ok(()) };
    let refuse = |expected| Err(loaded.refuse("wan", &bind.to_string(), expected));
    if data_dir.is_none() {
        return refuse("--data-dir DIR as well, where a gateway keeps the identities of the sites");
    }
    if name.len() + 1 + datacenter.len() > NAME_BYTES_MAX {
        return refuse("a `name` and a `datacenter` with at most 127 bytes together");
    }
    if sites.keyring.is_none() && !plaintext {
        if !bind.ip().to_canonical().is_loopback() {
            return refuse(&super::keys_expected(KEYRING_FLAG));
        }
        if let Some(seed) = sites.join.iter().find(|seed| !join::is_local(seed)) {
            return Err(loaded.refuse("wan_join", seed, &super::keys_expected(KEYRING_FLAG)));
        }
    }
    let is_signed = sites.certificate.is_some() || sites.authorities.is_some();
    if is_signed && (sites.signing().is_none() || sites.keyring.is_none()) {
        return refuse("wan_certificate, wan_authorities and wan_keyring together");
    }
    match sites.keep.iter().find(|(site, _)| site.eq_ignore_ascii_case(datacenter)) {
        Some((site, _)) => Err(loaded.refuse("wan_keep", site, "another site than this agent's")),
        None => Ok(()),
    }
}

/// One file may serve all agents of a site, so this is no error.
pub(super) fn warning(loaded: &Loaded) -> Option<String> {
    let key = SiteSettings::rows()
        .into_iter()
        .map(|row| row.key)
        .skip(1)
        .find(|key| !loaded.is_default(key))?;
    let text = format!("{}: {key} has no effect, because `wan` is off", loaded.origin(key));
    loaded.settings.sites.bind.is_none().then_some(text)
}

fn advertised() -> Kind<String> {
    word("IP:PORT or an IP that other sites can reach", |text| {
        let addr = text.parse::<SocketAddr>().ok().filter(|addr| addr.port() != 0);
        let ip = addr.map(|addr| addr.ip()).or_else(|| bare_ip(text))?;
        let shown = addr.map_or_else(|| ip.to_string(), |addr| addr.to_string());
        (!ip.is_unspecified() && !ip.is_multicast()).then_some(shown)
    })
}

fn access() -> Kind<WanAccess> {
    let all = [WanAccess::Discovery, WanAccess::Read, WanAccess::Write];
    word("discovery, read or write", move |text| all.into_iter().find(|it| it.to_string() == text))
}

fn kept_prefixes() -> Kind<Vec<(String, String)>> {
    let expected =
        "at most 256 times SITE:PREFIX such as west:config/, without empty or dotted parts";
    let read = |item: &str| {
        let (site, prefix) = item.split_once(':')?;
        let is_clean = prefix.split_terminator('/').all(|part| !matches!(part, "" | "." | ".."));
        let is_valid = is_datacenter(site) && is_clean && prefix.len() <= KEY_BYTES_MAX;
        is_valid.then(|| (site.to_owned(), prefix.to_owned()))
    };
    let kept = exact(expected, read, |(site, prefix)| format!("{site}:{prefix}")).list();
    kept.checked(|kept| (kept.len() <= 256).then_some(kept))
}

const PORT_DEFAULT: u16 = 7947;
const OF_AUTHORITY: &str = "the path of a file that `tidings authority` makes";
const KEYRING_FLAG: &str = "--wan-keyring";
