//! Flags and parsers that several commands share.

use std::convert::Infallible;
use std::time::Duration;

#[derive(clap::Args, Debug)]
pub(crate) struct Json {
    /// Print JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// A word that the agent or the command checks later, in any case and with stray spaces.
pub(super) fn word(text: &str) -> Result<String, Infallible> {
    Ok(tidings_server::text::word(text))
}

/// Parses a timeout that the agent accepts.
pub(super) fn timeout(text: &str) -> Result<Duration, String> {
    let most = Duration::from_secs(600);
    let parsed = tidings_settings::duration::parse(text).filter(|timeout| *timeout <= most);
    parsed.ok_or_else(|| "expected a duration up to 10m such as 5s".to_owned())
}

/// Checks how many members have to acknowledge a write.
pub(super) fn how_many(text: &str) -> Result<String, String> {
    match text.parse::<tidings::receipt::Receipt>() {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(error.to_string()),
    }
}
