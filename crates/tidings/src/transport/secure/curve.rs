//! Signs with Ed25519 (RFC 8032), and agrees on keys with X25519 (RFC 7748). A build without the
//! feature `encryption` has neither, and cannot run nodes that sign.

pub(crate) use chosen::{ExchangeKey, SigningKey, verify};

#[cfg(feature = "encryption")]
mod chosen {
    use std::fmt;

    use aws_lc_rs::agreement::{self, PrivateKey, X25519};
    use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
    use tidings_proto::trust::{PublicKey, Signature, Signer};
    use zeroize::Zeroizing;

    pub(crate) struct SigningKey(Ed25519KeyPair);

    /// The key with which one process agrees on a secret with each peer.
    pub(crate) struct ExchangeKey {
        private: PrivateKey,
        public: PublicKey,
    }

    impl SigningKey {
        pub(crate) fn new(seed: &[u8; 32]) -> Option<SigningKey> {
            Ed25519KeyPair::from_seed_unchecked(seed).ok().map(SigningKey)
        }
    }

    impl Signer for SigningKey {
        fn public_key(&self) -> PublicKey {
            self.0.public_key().as_ref().try_into().expect("a key of Ed25519 has 32 bytes")
        }

        fn sign(&self, message: &[u8]) -> Signature {
            self.0.sign(message).as_ref().try_into().expect("a signature of Ed25519 has 64 bytes")
        }
    }

    impl fmt::Debug for SigningKey {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("SigningKey")
        }
    }

    pub(crate) fn verify(key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
        UnparsedPublicKey::new(&ED25519, key).verify(message, signature).is_ok()
    }

    impl ExchangeKey {
        pub(crate) fn new(seed: &[u8; 32]) -> Option<ExchangeKey> {
            let private = PrivateKey::from_private_key(&X25519, seed).ok()?;
            let public = private.compute_public_key().ok()?.as_ref().try_into().ok()?;
            Some(ExchangeKey { private, public })
        }

        pub(crate) fn public(&self) -> PublicKey {
            self.public
        }

        /// The secret that only this process and the peer can calculate. `None` if the peer's key is
        /// one of the few that would give a known result.
        pub(crate) fn agree(&self, peer: &PublicKey) -> Option<Zeroizing<[u8; 32]>> {
            let peer = agreement::UnparsedPublicKey::new(&X25519, peer);
            let copy = |secret: &[u8]| secret.try_into().map(Zeroizing::new).map_err(drop);
            agreement::agree(&self.private, peer, (), copy).ok()
        }
    }
}

#[cfg(not(feature = "encryption"))]
mod chosen {
    use tidings_proto::trust::{PublicKey, Signature, Signer};
    use zeroize::Zeroizing;

    #[derive(Debug)]
    pub(crate) enum SigningKey {}

    pub(crate) enum ExchangeKey {}

    impl SigningKey {
        pub(crate) fn new(_: &[u8; 32]) -> Option<SigningKey> {
            None
        }
    }

    impl Signer for SigningKey {
        fn public_key(&self) -> PublicKey {
            match *self {}
        }

        fn sign(&self, _: &[u8]) -> Signature {
            match *self {}
        }
    }

    pub(crate) fn verify(_: &PublicKey, _: &[u8], _: &Signature) -> bool {
        false
    }

    impl ExchangeKey {
        pub(crate) fn new(_: &[u8; 32]) -> Option<ExchangeKey> {
            None
        }

        pub(crate) fn public(&self) -> PublicKey {
            match *self {}
        }

        pub(crate) fn agree(&self, _: &PublicKey) -> Option<Zeroizing<[u8; 32]>> {
            match *self {}
        }
    }
}
