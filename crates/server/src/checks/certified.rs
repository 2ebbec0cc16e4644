//! Services that the certificate of this node does not list. Under `require` a new one is refused. One
//! that was registered earlier stays, but is not offered until a certificate lists it.

use std::path::PathBuf;

use tidings::Service;
use tidings::signatures::{Signatures, read_certificate};

use super::Registrar;
use crate::config::signatures::SignatureSettings;
use crate::failure::Failure;

impl Registrar {
    /// Offers or withdraws each service, after the certificate or the mode has changed.
    pub fn publish_again(&self) {
        let state = self.state();
        let mirrored = state.mirrored().map(|service| service.id.clone());
        let ids = state.services().keys().cloned().chain(mirrored).collect();
        self.publish_together(&state, &ids);
    }

    /// A warning for each service that is registered but not offered.
    pub fn hidden(&self) -> Vec<String> {
        let (state, offers) = (self.state(), self.node.services());
        let hidden = state.all_services().filter(|service| offers.may_offer(service).is_err());
        hidden.map(|service| format!("not offered: {}", unlisted(&service))).collect()
    }
}

/// Refuses the first service that `require` would hide, because the certificate does not list it.
pub fn check_services<'a>(
    settings: &SignatureSettings,
    services: impl IntoIterator<Item = &'a Service>,
) -> Result<(), Failure> {
    let is_required = |_: &&PathBuf| settings.mode == Signatures::Require;
    let Some(file) = settings.certificate.as_ref().filter(is_required) else { return Ok(()) };
    let certificate = read_certificate(file).map_err(|error| Failure::Misuse(error.to_string()))?;
    match services.into_iter().find(|service| !certificate.may_offer(&service.name)) {
        Some(service) => Err(Failure::Misuse(format!("{}: {}", file.display(), unlisted(service)))),
        None => Ok(()),
    }
}

/// The cause and the remedy.
fn unlisted(Service { name, .. }: &Service) -> String {
    format!(
        "the certificate does not list the service {name:?}: add it to `services` in setup.toml, \
         or issue one with --service {name:?}"
    )
}
