//! Points the settings of a host that follows its issuers at the files in its data directory.
//!
//! So the start and a reload read those files as they read any others.

use std::path::PathBuf;

use super::{Loaded, Settings};
use crate::failure::Failure;

pub(crate) const AUTHORITIES: &str = "authorities.txt";
pub(crate) const TLS_CA: &str = "tls-ca.pem";
pub(crate) const KEYRING: &str = "keyring";
pub(crate) const TOKENS: &str = "tokens";

/// Where such a host keeps what it gets, and the files of its image.
#[derive(Clone, Debug, PartialEq)]
pub struct Following {
    pub(crate) folder: PathBuf,
    pub(crate) succession: PathBuf,
    pub(crate) authorities: PathBuf,
    pub(crate) tokens: Option<PathBuf>,
    tls_ca: Option<PathBuf>,
}

pub(super) fn redirect(loaded: &mut Loaded) -> Result<(), Failure> {
    let Some(following) = checked(loaded)? else { return Ok(()) };
    let settings = &mut loaded.settings;
    let kept = |name| Some(following.folder.join(name));

    settings.signatures.authorities = kept(AUTHORITIES);
    settings.tls.ca_file = kept(TLS_CA);
    if settings.signatures.enrolment.gets_secrets {
        settings.keyring = kept(KEYRING);
        settings.http_tokens = kept(TOKENS);
    }
    settings.signatures.enrolment.following = Some(following);
    Ok(())
}

/// Goes back to the files of the image, because the others do not exist before the first start.
pub(super) fn use_image(settings: &mut Settings) {
    let Some(following) = settings.signatures.enrolment.following.clone() else { return };

    settings.signatures.authorities = Some(following.authorities);
    settings.tls.ca_file = following.tls_ca;
    settings.http_tokens = following.tokens;
    if settings.signatures.enrolment.gets_secrets {
        settings.keyring = None;
    }
}

fn checked(loaded: &Loaded) -> Result<Option<Following>, Failure> {
    let settings = &loaded.settings;
    let signatures = &settings.signatures;
    let enrolment = &signatures.enrolment;

    let needs = [
        (enrolment.succession.is_some(), "enrol_succession as well"),
        (settings.acl_default_policy.is_some(), "acl_default_policy as well"),
        (settings.keyring.is_none(), "no keyring, because the issuers give one"),
    ];
    if enrolment.gets_secrets
        && let Some((_, expected)) = needs.iter().find(|(is_met, _)| !is_met)
    {
        return Err(loaded.refuse("enrol_secrets", "true", expected));
    }

    let Some(succession) = enrolment.succession.clone() else { return Ok(None) };
    let enrols = signatures.is_on() && !enrolment.issuers.is_empty();
    let places = settings.data_dir.as_ref().zip(signatures.authorities.clone());
    let Some((data_dir, authorities)) = places.filter(|_| enrols) else {
        let expected = "signatures, authorities, enrol and data_dir as well";
        return Err(loaded.refuse("enrol_succession", &succession.display().to_string(), expected));
    };

    Ok(Some(Following {
        folder: data_dir.join("enrolled"),
        succession,
        authorities,
        tokens: settings.http_tokens.clone(),
        tls_ca: settings.tls.ca_file.clone(),
    }))
}
