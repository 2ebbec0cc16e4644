//! The signature scheme of the scenarios. It records what each key has signed, so that a check can
//! know the author of anything, and it can be made to accept wrong signatures.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use tidings_proto::trust::certificate::{Grant, Role};
use tidings_proto::trust::pretend::{self, PretendKey};
use tidings_proto::trust::{PublicKey, Signature, Signer, Trust, message};

pub(super) const PROTECTED: &str = "config";

// A scenario runs on one thread, and a `Verify` has no state of its own.
thread_local! {
    static SIGNED: RefCell<BTreeSet<(PublicKey, Vec<u8>)>> = const { RefCell::new(BTreeSet::new()) };
    static WRONG_CHECKED: Cell<u64> = const { Cell::new(0) };
    static UNCHECKED: Cell<Option<&'static str>> = const { Cell::new(None) };
}

#[derive(Debug)]
struct RecordingKey(PretendKey);

impl Signer for RecordingKey {
    fn public_key(&self) -> PublicKey {
        self.0.public_key()
    }

    fn sign(&self, message: &[u8]) -> Signature {
        SIGNED.with_borrow_mut(|all| all.insert((self.public_key(), message.to_vec())));
        self.0.sign(message)
    }
}

/// Begins a scenario. All signatures for the purpose `unchecked` count as right in it.
pub(super) fn reset(unchecked: Option<&'static str>) {
    SIGNED.with_borrow_mut(BTreeSet::clear);
    WRONG_CHECKED.set(0);
    UNCHECKED.set(unchecked);
}

pub(super) fn authority() -> PretendKey {
    PretendKey::of("the authority")
}

/// The trust of a node in `require`, with a certificate for a year.
pub(super) fn issue(name: &str, roles: &[Role], issued_ms: u64) -> Trust {
    let (expires_ms, services) = (issued_ms + 365 * 86_400_000, vec!["*".to_owned()]);
    let grant = Grant { name: name.into(), issued_ms, expires_ms, roles: roles.into(), services };
    let signer = Arc::new(RecordingKey(PretendKey::of(name)));
    Trust { verify, signer, protected: vec![PROTECTED.into()], ..authority().trust(grant) }
}

/// Whether the key of this name has signed a message.
pub(super) fn has_signed(name: &str, message: Vec<u8>) -> bool {
    SIGNED.with_borrow(|all| all.contains(&(PretendKey::of(name).public_key(), message)))
}

/// The number of wrong signatures that all nodes have checked.
pub(super) fn wrong_checked() -> u64 {
    WRONG_CHECKED.get()
}

fn verify(key: &PublicKey, signed: &[u8], signature: &Signature) -> bool {
    let is_unchecked = UNCHECKED.get().is_some_and(|it| signed.starts_with(&message(it, &[])));
    let is_right = is_unchecked || pretend::verify(key, signed, signature);
    WRONG_CHECKED.set(WRONG_CHECKED.get() + u64::from(!is_right));
    is_right
}
