//! The setting `redis_mode`.

use super::Settings;

/// What the Redis port is to its clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RedisMode {
    /// It answers `CLUSTER`, but redirects nobody, because plain clients cannot follow.
    #[default]
    Both,
    /// It refuses `CLUSTER`.
    Standalone,
    /// Outside the ring, it redirects commands on keys to the members.
    Cluster,
}

impl RedisMode {
    fn name(self) -> &'static str {
        match self {
            RedisMode::Both => "both",
            RedisMode::Standalone => "standalone",
            RedisMode::Cluster => "cluster",
        }
    }
}

pub(super) const MODE_EXPECTED: &str = "standalone, cluster or both";

pub(super) fn read_mode(settings: &mut Settings, text: &str) -> Option<()> {
    let modes = [RedisMode::Both, RedisMode::Standalone, RedisMode::Cluster];
    settings.redis_mode = modes.into_iter().find(|mode| mode.name() == text)?;
    Some(())
}

pub(super) fn show_mode(settings: &Settings) -> String {
    settings.redis_mode.name().to_owned()
}
