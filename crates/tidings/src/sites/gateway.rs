//! What a program says about a gateway before it starts.

use std::path::PathBuf;

use crate::signatures::Signing;

/// The settings of a node's part in the pool; see [`Builder::gateway`](crate::Builder::gateway).
#[derive(Clone, Debug)]
#[must_use]
pub struct Gateway {
    pub(crate) bind: String,
    pub(crate) advertise: Option<String>,
    pub(crate) seeds: Vec<String>,
    pub(crate) keyring: Option<PathBuf>,
    pub(crate) allowed: Vec<String>,
    pub(crate) signing: Option<Signing>,
    pub(super) is_hosted: bool,
    pub(super) kept: Vec<(String, Vec<u8>)>,
}

impl Gateway {
    /// Listens for other gateways at `IP:PORT`, with UDP and TCP. The usual port is 7947. An address
    /// that is not on loopback requires [`Gateway::keyring`] or
    /// [`Builder::plaintext`](crate::Builder::plaintext).
    pub fn new(bind: impl ToString) -> Gateway {
        Gateway {
            bind: bind.to_string(),
            advertise: None,
            seeds: Vec::new(),
            keyring: None,
            allowed: Vec::new(),
            signing: None,
            is_hosted: false,
            kept: Vec::new(),
        }
    }

    /// The address that other gateways use, as in [`Builder::advertise`](crate::Builder::advertise).
    pub fn advertise(mut self, addr: impl ToString) -> Gateway {
        self.advertise = Some(addr.to_string());
        self
    }

    /// Gateways of other sites, as `HOST:PORT`. One of two sites has to name the other. On a test
    /// network, the host of the gateway `a` of the site `east` is `a.east`.
    pub fn join(mut self, seeds: impl IntoIterator<Item = impl ToString>) -> Gateway {
        self.seeds.extend(seeds.into_iter().map(|seed| seed.to_string()));
        self
    }

    /// Encrypts the pool with the keys of this file, which the gateways of all sites share.
    pub fn keyring(mut self, file: impl Into<PathBuf>) -> Gateway {
        self.keyring = Some(file.into());
        self
    }

    /// Exchanges the pool's packets only with these networks, such as `10.0.0.0/8`.
    pub fn allow_networks(mut self, networks: impl IntoIterator<Item = impl ToString>) -> Gateway {
        self.allowed.extend(networks.into_iter().map(|network| network.to_string()));
        self
    }

    /// Signs in the pool. The certificate names `NODE.SITE`, and so proves the site.
    pub fn signatures(mut self, signing: Signing) -> Gateway {
        self.signing = Some(signing);
        self
    }

    /// Serves other sites nothing before [`Sites::export`](super::Sites::export). This exists for
    /// the agent, so any release may change it.
    #[doc(hidden)]
    pub fn hosted(mut self) -> Gateway {
        self.is_hosted = true;
        self
    }

    /// Keeps the keys under a prefix of another site on disk. This exists for the agent too.
    #[doc(hidden)]
    pub fn keep(mut self, site: &str, prefix: impl Into<Vec<u8>>) -> Gateway {
        self.kept.push((site.to_ascii_lowercase(), prefix.into()));
        self
    }
}

/// Whether a site can have this name. It has no dot, so `NODE.SITE` has one reading.
pub(crate) fn is_site_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=SITE_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed)
}

pub(super) const SITE_BYTES_MAX: usize = 64;
