//! Gives log lines the priority by which systemd's journal filters them.

use std::sync::LazyLock;

use tracing::Level;

/// What a line has to begin with. It is empty unless standard error is the journal.
pub(super) fn prefix(level: Level) -> &'static str {
    static IS_JOURNAL: LazyLock<bool> = LazyLock::new(is_journal);

    match level {
        _ if !*IS_JOURNAL => "",
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

/// The variable alone proves nothing, because a child with another output inherits it.
fn is_journal() -> bool {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
    let output = rustix::fs::fstat(std::io::stderr());
    output.is_ok_and(|file| stream == format!("{}:{}", file.st_dev, file.st_ino))
}
