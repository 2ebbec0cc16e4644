//! Issues and verifies all TLS certificates of a command, before it writes the first one.

use std::collections::{BTreeMap, BTreeSet};

use tidings_server::failure::Failure;
use tidings_server::tls::issuing::{Authority, Pair, Verified};

use super::files::Files;
use super::folder::{CLIENT_CERT, CLIENT_KEY, Folder, PUBLIC, SECRET, failed, quoted, write};
use super::inventory::{DAY, Host, Inventory};
use crate::{counted, timestamp, warn};

pub(super) struct TlsCertificates {
    authority: Authority,
    /// Commands show it to agents that have `tls_verify_clients`.
    operator: Pair,
    /// By name. A host that has a certificate of its own is missing.
    hosts: BTreeMap<String, Verified>,
}

impl TlsCertificates {
    pub(super) fn issue<'a>(
        authority: Authority,
        folder: &Folder,
        inventory: &Inventory,
        due: impl IntoIterator<Item = &'a Host>,
    ) -> Result<TlsCertificates, Failure> {
        let refused = |why: String| {
            Failure::Failed(format!(
                "no certificate was written: {why}; docs/operating/rotating.md shows how to rotate \
                 tls-authority"
            ))
        };
        let operator =
            authority.issue("operator", &[], DAY * inventory.days.into()).map_err(refused)?;

        let mut hosts = BTreeMap::new();
        for host in due {
            // Opening the files would create the folder of a new host.
            let place = folder.of_host(host);
            if place.join(CERTIFICATE).exists() && Files::open(&place)?.is_edited(CERTIFICATE)? {
                continue;
            }

            // Commands reach a host by its address, so only that is indispensable.
            let address = host.address.to_string();
            let names = [&host.name].into_iter().chain(&host.aliases).map(String::as_str);
            let names = Vec::from_iter(names.chain(LOOPBACK));
            let verified = authority
                .issue_for_server(&host.name, &address, &names, inventory.lifetime(host))
                .map_err(|why| {
                    refused(format!("clients would refuse {} at {address}: {why}", host.name))
                })?;
            hosts.insert(host.name.clone(), verified);
        }
        Ok(TlsCertificates { authority, operator, hosts })
    }

    /// Says where the certificates fall short of `setup.toml`.
    pub(super) fn warn(&self, folder: &Folder, inventory: &Inventory) {
        let omitted = BTreeSet::from_iter(self.hosts.values().flat_map(|host| &host.omitted));
        if !omitted.is_empty() {
            let first = Vec::from_iter(omitted.iter().take(NAMED_MAX).map(|name| name.as_str()));
            let more = if omitted.len() > NAMED_MAX { ", ..." } else { "" };
            warn(&format!(
                "the TLS certificates lack {} that their authority forbids: {}{more}",
                counted(omitted.len(), "name"),
                first.join(", ")
            ));
        }

        // Most clusters ask for no client certificate, so this must not stop their renewal.
        if let Err(why) = self.authority.verify_client(&self.operator) {
            warn(&format!("{CLIENT_CERT} does not work with tls_verify_clients: {why}"));
        }

        if self.authority.ends_within(DAY * inventory.days.into()) {
            warn(&format!(
                "the TLS authority expires at {:.0}, and no certificate outlasts it: run `tidings \
                 setup rotate {} tls-authority` before that",
                timestamp(self.authority.expires_ms()),
                quoted(folder.root())
            ));
        }
    }

    pub(super) fn write_for_operator(&self, folder: &Folder) -> Result<(), Failure> {
        folder.write(CLIENT_KEY, &self.operator.key)?;
        write(&folder.path(CLIENT_CERT), &self.operator.certificate, PUBLIC)
    }

    pub(super) fn write_for(&self, host: &Host, files: &mut Files) -> Result<(), Failure> {
        let Some(Verified { pair, .. }) = self.hosts.get(&host.name) else {
            files.warn(
                CERTIFICATE,
                "is your own, so renew it yourself, or delete it to get one of this folder",
            );
            return Ok(());
        };

        // After an interruption, a stale copy would make the new certificate look like an edit.
        files.forget(CERTIFICATE)?;
        write(&files.path("tls.key"), &pair.key, SECRET)?;
        files.changed.push("tls.key");
        files.put(CERTIFICATE, &pair.certificate, &pair.certificate, PUBLIC)
    }

    /// When the certificate in a host's folder stops working, whoever has issued it.
    pub(super) fn expires_ms(&self, files: &Files) -> Result<u64, Failure> {
        let expiry = self.authority.expiry_of(&files.present(CERTIFICATE)?.unwrap_or_default());
        Ok(expiry.map_err(failed(&files.path(CERTIFICATE)))?.at_ms)
    }
}

const CERTIFICATE: &str = "tls.pem";
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
const NAMED_MAX: usize = 10;
