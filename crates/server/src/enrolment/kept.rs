//! What a host keeps from its issuers. One file has all of it, and those that the settings name
//! are derived from that one, so that a crash between two writes mixes nothing up.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidings::signatures::succession::Link;
use tidings_files::{Replacement, if_present, private};

use super::groups::Handout;
use crate::config::following::{AUTHORITIES, Following, KEYRING, TLS_CA, TOKENS};
use crate::config::tokens::read_private;
use crate::text;

#[derive(Clone)]
pub(super) struct Kept {
    pub(super) link: Link,
    pub(super) handout: Handout,
    /// The address from which it has the handout.
    pub(super) source: Option<String>,
    /// The addresses of revoked issuers. A start asks before gossip can name them.
    pub(super) revoked: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
struct StateFile {
    version: u32,
    link: String,
    handout: Handout,
    source: Option<String>,
    #[serde(default)]
    revoked: BTreeSet<String>,
}

/// Without it, a reload could derive files from a state that was replaced meanwhile.
static WRITING: Mutex<()> = Mutex::new(());

impl Kept {
    /// Reads the state, and derives the other files from it and from the image.
    pub(super) fn restore(place: &Following) -> Result<Kept, String> {
        let _writing = WRITING.lock();
        let mut kept = Kept {
            link: link_of_image(place)?,
            handout: Handout::default(),
            source: None,
            revoked: BTreeSet::new(),
        };

        let file = place.folder.join(STATE);
        let found = if_present(fs::read(&file)).map_err(failed(&file))?;
        match found.as_deref().map(Kept::parse) {
            Some(Some(found)) if found.link.serial >= kept.link.serial => kept = found,
            Some(Some(found)) => kept = Kept { link: kept.link, ..found },
            // Nobody logs in to delete it, and the issuers have all that it had.
            Some(None) => tracing::warn!("{} is corrupt: using the image", file.display()),
            None => {}
        }

        kept.derive(place)?;
        Ok(kept)
    }

    /// Returns whether any file has changed.
    pub(super) fn save(&self, place: &Following) -> Result<bool, String> {
        let _writing = WRITING.lock();
        let Kept { link, handout, source, revoked } = self.clone();
        let state = StateFile { version: VERSION, link: link.text(), handout, source, revoked };
        let json = serde_json::to_string(&state).expect("texts are JSON");

        let is_new = write(place, STATE, &format!("{json}\n{}\n", blake3::hash(json.as_bytes())))?;
        Ok(self.derive(place)? || is_new)
    }

    pub(super) fn is_intact(place: &Following) -> bool {
        fs::read(place.folder.join(STATE)).is_ok_and(|bytes| Kept::parse(&bytes).is_some())
    }

    fn parse(bytes: &[u8]) -> Option<Kept> {
        let (json, hash) = str::from_utf8(bytes).ok()?.trim_end().split_once('\n')?;
        let state: StateFile = serde_json::from_str(json).ok()?;

        // With a flipped bit in its edition, a host would refuse all later ones.
        if state.version != VERSION || blake3::hash(json.as_bytes()).to_hex().as_str() != hash {
            return None;
        }
        let StateFile { link, handout, source, revoked, .. } = state;
        Some(Kept { link: Link::last_of(&link)?, handout, source, revoked })
    }

    fn derive(&self, place: &Following) -> Result<bool, String> {
        let listed =
            self.link.authorities(&place.authorities).map_err(|error| error.to_string())?;
        let mut has_changed = write(place, AUTHORITIES, &listed)?;
        has_changed |= write(place, TLS_CA, &self.link.tls_ca)?;

        if let Some(secrets) = &self.handout.secrets {
            let own = place.tokens.as_ref().map(|file| read_private(file, "tokens")).transpose();
            let own = own.map_err(|expected| format!("http_tokens: expected {expected}"))?;
            has_changed |= write(place, KEYRING, &secrets.keyring)?;
            has_changed |= write(place, TOKENS, &secrets.tokens_after(&own.unwrap_or_default()))?;
        }
        Ok(has_changed)
    }
}

pub(super) fn link_of_image(place: &Following) -> Result<Link, String> {
    let file = &place.succession;
    let text = text::read(file).map_err(failed(file))?;
    Link::last_of(&text).ok_or_else(|| {
        format!(
            "enrol_succession {}: expected the file that `tidings setup` writes",
            file.display()
        )
    })
}

/// Returns whether the content is new.
fn write(place: &Following, name: &str, content: &str) -> Result<bool, String> {
    let file = place.folder.join(name);
    if fs::read(&file).is_ok_and(|present| present == content.as_bytes()) {
        return Ok(false);
    }
    if !place.folder.exists() {
        private::create_folder(&place.folder).map_err(failed(&place.folder))?;
    }

    // Under a name of its own, the draft that a crash leaves would keep an old secret for good.
    let draft = Replacement::begin_as(&file, "draft").map_err(failed(&file))?;
    draft.finish_with(content.as_bytes()).map_err(failed(&file))?;
    Ok(true)
}

fn failed(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

const STATE: &str = "state";
const VERSION: u32 = 1;
