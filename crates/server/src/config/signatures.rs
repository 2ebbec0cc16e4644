//! The settings for signatures, certificates, protected keyspaces and enrolment.

use std::path::PathBuf;

use tidings::signatures::{Signatures, Signing};
use tidings_proto::limits::{KEYSPACE_BYTES_MAX, PROTECTED_MAX};
use tidings_proto::signed::Authorship;

use super::following::Following;
use super::kinds::{Kind, boolean, path, secret_path, trimmed, word};
use super::row::settings;
use super::{Loaded, Origin, Settings};
use crate::failure::Failure;

settings! {
    #[derive(PartialEq)]
    pub struct SignatureSettings [signatures] {
        pub mode: Signatures => {
            "signatures", word("off, warn or require", |text| text.parse().ok()), SignedReload,
            flag("--signatures", "MODE", "off, warn or require: whether members must prove with a \
                certificate who they are [default: off]"),
            about("Whether members must prove with a certificate who they are. `warn` and \
                `require` need `certificate`, `authorities` and a keyring. Turning signatures on \
                or off needs a restart, and a data directory that was used with them needs an \
                explicit `off`.")
        };
        pub certificate: Option<PathBuf> => {
            "certificate", path("the path of a file that `tidings authority issue NAME` makes"),
            SignedReload, fingerprint(),
            flag("--certificate", "FILE", "The key and the certificate of this node. \
                `tidings authority issue NAME` makes the file"),
            about("The key and the certificate with which this node signs.")
        };
        pub authorities: Option<PathBuf> => {
            "authorities", path("the path of a file that `tidings authority init` makes"),
            SignedReload, fingerprint(),
            flag("--authorities", "FILE", "The authorities file: the trusted signing CAs and their \
                revocations. `tidings authority init` makes the file"),
            about("The authorities file, which has the trusted signing CAs and their \
                revocations.")
        };
        /// In order, and each only once.
        pub protected: Vec<String> => {
            "protected_keyspaces", protected(), SignedReload,
            flag("--protect", "KEYSPACE",
                "Show in this keyspace only what a publisher has signed; may be repeated"),
            not_empty(),
            about("The keyspaces that show only what a publisher has signed. `flags` cannot be \
                one of them.")
        };
        pub issuer_groups: Option<PathBuf> => {
            "issuer_groups", path(OF_SETUP), Reload, fingerprint(),
            about("The issuers (intermediate CAs) and the secrets of all groups of hosts that \
                enrol at this agent.")
        };
        pub enrolment: EnrolmentSettings, rows: EnrolmentSettings::rows();
    }
}

settings! {
    /// A change of these needs a restart, but their files are read at each use.
    #[derive(PartialEq)]
    pub struct EnrolmentSettings [signatures.enrolment] {
        pub issuer_key: Option<PathBuf> => {
            "issuer_key", path("the path of a file that `tidings authority delegate NAME` makes"),
            Restart,
            about("The key of an issuer (intermediate CA), with which this agent enrols hosts.")
        };
        /// `HOST:PORT` of each agent that this one asks for its certificates.
        pub issuers: Vec<String> => {
            "enrol", issuers(), Restart,
            about("The issuers that give this node its certificate. It needs `tls_ca_file`.")
        };
        pub token_file: Option<PathBuf> => {
            "enrol_token_file", secret_path("the path of a file that holds one token"), Restart,
            fingerprint(),
            about("The token with which this host enrols.")
        };
        pub succession: Option<PathBuf> => {
            "enrol_succession", path(OF_SETUP), Restart,
            about("The file with which this host follows rotations of the CAs. It overrides \
                `tls_ca_file` and the keys in `authorities`, and needs `enrol` and `data_dir`.")
        };
        pub gets_secrets: bool => {
            "enrol_secrets", boolean(), Restart,
            about("Whether the host gets its keyring from the issuers, and also the tokens for \
                DNS and metrics, which add to those of `http_tokens`. It needs \
                `enrol_succession` and `acl_default_policy`, and `keyring` must not be set.")
        };
        /// It follows from `succession` and other settings.
        pub following: Option<Following>;
    }
}

impl SignatureSettings {
    pub fn is_on(&self) -> bool {
        self.mode != Signatures::Off
    }

    /// `None` if signatures are off.
    pub fn signing(&self) -> Option<Signing> {
        let (certificate, authorities) = (self.certificate.as_ref()?, self.authorities.as_ref()?);
        let signing = self.is_on().then(|| Signing::new(self.mode, certificate, authorities))?;
        Some(self.protected.iter().fold(signing, Signing::protect))
    }

    /// What is doubtful in the file of authorities.
    pub fn warnings(&self) -> Vec<String> {
        self.signing().map(|signing| signing.warnings()).unwrap_or_default()
    }
}

/// Checks the settings against each other. It reads no file.
pub(super) fn check(loaded: &Loaded) -> Result<(), Failure> {
    let Settings { signatures, keyring, .. } = &loaded.settings;
    let expected = match signatures {
        SignatureSettings { mode: Signatures::Off, protected, .. } if !protected.is_empty() => {
            let expected = "--signatures warn or require as well: only a signature protects keys";
            return Err(loaded.refuse("protected_keyspaces", &protected.join(","), expected));
        }
        SignatureSettings { mode: Signatures::Off, .. } => return Ok(()),
        SignatureSettings { certificate: None, .. } => {
            "--certificate FILE as well, which `tidings authority issue NAME` makes"
        }
        SignatureSettings { authorities: None, .. } => {
            "--authorities FILE as well, which `tidings authority init` makes"
        }
        _ if keyring.is_none() => "--keyring FILE as well, which `tidings keyring add FILE` makes",
        _ if signatures.enrolment.issuers.is_empty() => return Ok(()),
        _ if loaded.settings.tls.ca_file.is_none() => {
            "tls_ca_file as well, with which `enrol` verifies the issuers"
        }
        _ if signatures.enrolment.token_file.is_none() => "enrol_token_file as well, for `enrol`",
        _ => return Ok(()),
    };
    Err(loaded.refuse("signatures", signatures.mode.as_str(), expected))
}

/// A certificate without a mode looks like protection, and is none. The files may add warnings.
pub(super) fn warning(loaded: &Loaded) -> impl Iterator<Item = String> {
    let is_unused = loaded.settings.signatures.certificate.is_some()
        && loaded.origin("signatures") == Origin::Default;
    let advice = "the certificate is not used: set signatures to warn or require";
    let unused = is_unused.then(|| format!("{}: {advice}", loaded.origin("certificate")));
    unused.into_iter().chain(loaded.settings.signatures.warnings())
}

fn protected() -> Kind<Vec<String>> {
    let expected =
        "up to 64 names of keyspaces without a leading dot, other than flags and external-services";
    let read = |name: &str| {
        let is_possible = Authorship::of(name) == Some(Authorship::Publishers);
        (is_possible && name.len() <= KEYSPACE_BYTES_MAX).then(|| name.to_owned())
    };
    let names = trimmed(expected, read).list().sorted();
    names.checked(|names| (names.len() <= PROTECTED_MAX).then_some(names))
}

fn issuers() -> Kind<Vec<String>> {
    let read = |text: &str| {
        let url = url::Url::parse(text).ok()?;
        let addr = format!("{}:{}", url.host_str()?, url.port_or_known_default()?);
        // This refuses another scheme, and a user, a path or a query.
        (url::Url::parse(&format!("https://{addr}")).ok()? == url).then_some(addr)
    };
    let issuer = trimmed("the addresses of issuers, each as https://HOST:PORT", read);
    issuer.shown_as(|addr| format!("https://{addr}")).list()
}

const OF_SETUP: &str = "the path of a file that `tidings setup apply` writes for groups";
