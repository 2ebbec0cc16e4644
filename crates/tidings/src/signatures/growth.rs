//! How large a file of authorities may grow, and when that needs an operator. This exists for the agent,
//! so any release may change it.

use std::path::Path;

use tidings_proto::trust::verifier::Verifier;

use super::FileError;
use super::files::{self, FILE_BYTES_MAX, expected};

/// The size up to which agents read a file of authorities.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SizeLimit {
    /// That of releases before 0.6. An offline authority cannot ask the members for their release,
    /// so it keeps to this one until the file has the line `version 02`.
    #[default]
    Former,
    /// That of this release.
    Present,
}

/// How much of its limit a file takes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fullness {
    /// The size of the file.
    pub bytes: u64,
    /// What it is compared with.
    pub limit: SizeLimit,
}

impl SizeLimit {
    /// For a cluster whose oldest member has this version of the protocol.
    pub fn of_protocol(protocol: u8) -> SizeLimit {
        if protocol < LARGE_FILES_PROTOCOL { SizeLimit::Former } else { SizeLimit::Present }
    }

    /// How to get more room.
    pub fn remedy(self) -> &'static str {
        match self {
            SizeLimit::Former => {
                "once all members run 0.6 or later, add the line `version 02` to the file of \
                 authorities, which allows 64 MiB"
            }
            SizeLimit::Present => {
                "change the authority, as `tidings setup rotate FOLDER authority` does, which ends \
                 its revocations; with issuers, replace their enrolment tokens first, and give \
                 `authority delegate` the flag --forget-revoked"
            }
        }
    }

    pub(super) fn of_text(text: &str) -> SizeLimit {
        let is_version = |word: &str| word.eq_ignore_ascii_case(files::VERSION);
        let mut first_words = text.lines().filter_map(|line| line.split_whitespace().next());
        if first_words.any(is_version) { SizeLimit::Present } else { SizeLimit::Former }
    }

    pub(super) fn bytes(self) -> u64 {
        match self {
            SizeLimit::Former => 8 << 20,
            SizeLimit::Present => FILE_BYTES_MAX,
        }
    }

    /// The error for a file that has reached it.
    pub(super) fn reached(self, path: &Path) -> FileError {
        let otherwise = format!("or move the oldest revocations to another file ({MANUAL})");
        expected(path, format!("less than {}: {}; {otherwise}", self.describe(), self.remedy()))
    }

    fn describe(self) -> String {
        let readers = if self == SizeLimit::Former { "agents before 0.6" } else { "agents" };
        format!("the {} MiB that {readers} read", self.bytes() >> 20)
    }
}

impl Fullness {
    /// Such as "60 % of the 64 MiB that agents read". `None` while there is no need to act.
    pub fn if_high(self) -> Option<String> {
        let percent = self.bytes * 100 / self.limit.bytes();
        (percent >= PERCENT_WARNED).then(|| format!("{percent} % of {}", self.limit.describe()))
    }
}

/// What to tell the operator about a file that has grown large. Whoever reads a missing one reports that.
pub fn size_warning(path: &Path) -> Option<String> {
    let bytes = std::fs::metadata(path).ok()?.len();
    let (text, _) = files::read_text(path, FILE_BYTES_MAX).ok()?;
    let limit = SizeLimit::of_text(&text);

    let share = Fullness { bytes, limit }.if_high()?;
    Some(format!("{}: it takes {share}: {}. {WIPED} ({MANUAL})", path.display(), limit.remedy()))
}

/// Whether every member reads a file with this text.
pub fn is_within_limit(text: &str) -> bool {
    text.len() as u64 <= SizeLimit::of_text(text).bytes()
}

/// What the revocations that a node knows take in a file.
pub fn listed_bytes(verifier: &Verifier) -> u64 {
    // A line has its name once in hexadecimal, and once as a note.
    (verifier.revocation_count() * LINE_BYTES + 3 * verifier.revoked_name_bytes()) as u64
}

/// Keeps the work on so many bytes of revocations from the caller's thread, which may answer probes.
/// Little work stays there, so that it needs no thread, and a seeded test repeats itself.
pub(crate) async fn aside_if_large<T: Send + 'static>(
    bytes: u64,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if bytes > IN_PLACE_BYTES_MAX { crate::threads::run(work).await } else { work() }
}

/// How to need fewer revocations.
pub const WIPED: &str = "A host whose disk is wiped needs no revocation";
const MANUAL: &str = "docs/reference/settings.md";
const LARGE_FILES_PROTOCOL: u8 = 5;
/// A change of the authority takes a week if hosts enrol. This leaves that time at 2,000 revocations a day.
const PERCENT_WARNED: u64 = 50;
/// The line of a revocation, without its name.
pub(super) const LINE_BYTES: usize = 174;
const IN_PLACE_BYTES_MAX: u64 = 16 << 10;
