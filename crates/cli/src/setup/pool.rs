//! The folder that all sites share: the keyring and the authority of their pool, and its seeds.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tidings::signatures::{Authority, Terms};
use tidings_server::failure::Failure;

use super::files::Files;
use super::folder::{AUTHORITY, Draft, Folder, KEYRING, LIST, PUBLIC, SECRET, failed, refused};
use super::inventory::{Host, Inventory, VERSION, parse_versioned};
use super::settings::WAN;

pub(super) const WAN_CERT: &str = "wan.cert";

pub(super) struct Pool {
    folder: Folder,
    authority: Authority,
    listed: Listed,
    /// Until a new pool is saved.
    draft: Option<Draft>,
}

/// The file `pool.toml`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Listed {
    version: i64,
    /// The gateways of each site, by its name in lower case.
    sites: BTreeMap<String, Vec<SocketAddr>>,
}

impl Pool {
    /// For the first gateways of a site. The first site makes the folder.
    pub(super) fn enter(path: &Path, inventory: &Inventory) -> Result<Pool, Failure> {
        let (file, site) = (path.join(FILE), inventory.site());
        let exists = file.try_exists().map_err(failed(&file))?;
        let pool = if exists { Pool::open(path)? } else { Pool::create(path)? };
        if pool.listed.sites.contains_key(&site.to_ascii_lowercase()) {
            return Err(Failure::Misuse(format!(
                "{file:?} lists the site {site} already: expected another --datacenter, or delete \
                 its line if this cluster replaces it"
            )));
        }
        Ok(pool)
    }

    pub(super) fn open(path: &Path) -> Result<Pool, Failure> {
        let file = path.join(FILE);
        if !file.try_exists().map_err(failed(&file))? {
            let why = "gateways need this folder: put it back, or correct `pool` in setup.toml";
            return Err(failed(path)(why));
        }
        let folder = Folder::lock(path)?;
        let listed = parse_versioned(&folder.read(FILE)?).map_err(failed(&file))?;
        Ok(Pool { authority: folder.open_keys()?, folder, listed, draft: None })
    }

    pub(super) fn is_online(path: &Path) -> bool {
        path.join(AUTHORITY).exists()
    }

    fn create(path: &Path) -> Result<Pool, Failure> {
        let draft = Draft::begin(path)?;
        let folder = Folder::lock(draft.path())?;
        let listed = Listed { version: VERSION, sites: BTreeMap::new() };
        folder.create_keys()?;
        Ok(Pool { authority: folder.open_keys()?, folder, listed, draft: Some(draft) })
    }

    /// Lists the gateways of this site, if those of the others can reach them.
    pub(super) fn with_gateways(mut self, inventory: &Inventory) -> Result<Pool, Failure> {
        let site = inventory.site().to_ascii_lowercase();
        let own = Vec::from_iter(inventory.gateways().map(|it| SocketAddr::new(it.address, WAN)));
        for (other, gateways) in self.listed.sites.iter().filter(|(name, _)| **name != site) {
            let clashes = |own: &&SocketAddr| {
                gateways.iter().any(|it| it == *own || it.is_ipv4() != own.is_ipv4())
            };
            if let Some(address) = own.iter().find(clashes) {
                return Err(Failure::Misuse(format!(
                    "the gateway at {address}: expected another address than those of {other}, \
                     with the same version of IP"
                )));
            }
        }
        self.listed.sites.insert(site, own);
        Ok(self)
    }

    /// A gateway finds those of its own site by itself.
    pub(super) fn seeds(&self, site: &str) -> Vec<String> {
        let others = self.listed.sites.iter().filter(|(name, _)| !name.eq_ignore_ascii_case(site));
        others.flat_map(|(_, it)| it).take(SEEDS_MAX).map(ToString::to_string).collect()
    }

    pub(super) fn has_revoked(&self, name: &str) -> Result<bool, Failure> {
        let issued = self.authority.issued().map_err(refused)?.certificates;
        Ok(issued
            .iter()
            .rfind(|(it, _)| it.name == name)
            .is_some_and(|(_, is_revoked)| *is_revoked))
    }

    pub(super) fn has_any(&self, gateways: &[SocketAddr]) -> bool {
        self.listed.sites.values().flatten().any(|listed| gateways.contains(listed))
    }

    /// Writes a gateway's certificate with a new key.
    pub(super) fn certify(
        &self,
        of: &Inventory,
        host: &Host,
        to: &mut Files<'_>,
    ) -> Result<(), Failure> {
        let terms = Terms::new(of.name_in_pool(host)).lifetime(of.lifetime(host));
        to.certify(WAN_CERT, Some(&self.authority), &terms)
    }

    /// Writes the files that all gateways share.
    pub(super) fn share(&self, to: &mut Files<'_>) -> Result<(), Failure> {
        to.copy("wan-keyring", &self.keyring()?, SECRET)?;
        to.copy("wan-authorities.txt", &self.authorities()?, PUBLIC)
    }

    pub(super) fn keyring(&self) -> Result<String, Failure> {
        self.folder.read(KEYRING)
    }

    pub(super) fn authorities(&self) -> Result<String, Failure> {
        self.folder.read(LIST)
    }

    pub(super) fn trusted_keys(&self) -> Result<Vec<Authority>, Failure> {
        self.folder.trusted_keys()
    }

    pub(super) fn save(self) -> Result<(), Failure> {
        let text = toml::to_string(&self.listed).map_err(failed(&self.folder.path(FILE)))?;
        self.folder.write(FILE, &text)?;
        self.draft.map_or(Ok(()), Draft::finish)
    }
}

const FILE: &str = "pool.toml";
/// Any one of them tells a gateway of all others.
const SEEDS_MAX: usize = 12;
