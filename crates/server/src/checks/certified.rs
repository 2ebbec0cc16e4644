//! Services that the certificate of this node does not list. Under `require` a new one is refused. One
//! that was registered earlier stays, but is not offered until a certificate lists it.

use tidings::Service;

use super::Registrar;

impl Registrar {
    /// Offers or withdraws each service, after the certificate or the mode has changed.
    pub fn publish_again(&self) {
        let state = self.state();
        state.services().keys().for_each(|id| self.publish(&state, id));
    }

    /// A warning for each service that is registered but not offered.
    pub fn hidden(&self) -> Vec<String> {
        let (state, offers) = (self.state(), self.node.services());
        let services = state.services().values().map(|known| &known.service);
        let hidden = services.filter(|service| offers.may_offer(service).is_err());
        hidden.map(|service| format!("not offered: {}", unlisted(service))).collect()
    }
}

/// The cause and the remedy.
pub fn unlisted(Service { name, .. }: &Service) -> String {
    format!("the certificate does not list the service {name:?}: issue one with --service {name:?}")
}
