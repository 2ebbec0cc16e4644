//! Both sides of enrolment and renewal, without their transport. This exists for the agent, so any
//! release may change it.

mod applicant;
mod issuer;
pub(super) mod messages;

pub use self::applicant::Applicant;
pub use self::issuer::{Denial, Issuer, IssuerKey};
pub use self::messages::Application;
use crate::driver::Handle;
use crate::errors::keyring::KeyringFault;
use crate::transport::secure::keyring::Keyring;

/// Fails unless a node could start with a keyring of this text.
pub fn check_keyring(text: &str) -> Result<(), KeyringFault> {
    Keyring::parse(text, "").map(drop)
}

/// The running node on which an [`Issuer`] or an [`Applicant`] works.
#[derive(Clone, Copy)]
pub struct Running<'a>(pub(crate) &'a Handle);

impl Running<'_> {
    /// The wall clock of its host.
    pub fn wall_ms(self) -> u64 {
        self.0.shared().host.wall_ms()
    }
}

impl std::fmt::Debug for Running<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Running")
    }
}
