//! Draws the settings of a scenario. Each value is within its bounds and lets a cluster work.

use std::collections::BTreeMap;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::Detector;
use tidings_proto::config::PhiForm::{Akka, Normal};

use crate::setting::{self, SETTINGS};

/// Sets the given values. An error names the invalid one.
pub(super) fn set(config: &mut Config, values: &BTreeMap<String, String>) -> Result<(), String> {
    for name in values.keys() {
        setting::find(name).ok_or_else(|| format!("{name}: expected the name of a setting"))?;
    }
    for setting in SETTINGS {
        let Some(text) = values.get(setting.name) else { continue };
        (setting.read)(config, text)
            .ok_or_else(|| format!("{} = {text}: expected {}", setting.name, setting.expected))?;
    }
    // Settings that were not given follow from the others.
    if !values.contains_key("probe_timeout") {
        config.probe_timeout = config.probe_timeout.min(config.probe_period / 2);
    }
    Ok(())
}

/// Draws a value that fits the settings before it.
pub(super) fn draw(name: &str, rng: &mut Rng, so_far: &Config) -> String {
    let period = so_far.probe_period.as_millis() as u64;
    let ms = |value: u64| format!("{value}ms");
    let any = |rng: &mut Rng, names: &[&str]| names[rng.index(names.len())].to_owned();
    match name {
        "probe_period" => ms(scaled(rng, 100, 10_000)),
        "probe_timeout" => ms(whole(rng, period / 5, period * 9 / 10)),
        "indirect_probes" | "recontacts" => whole(rng, 0, 8).to_string(),
        "stream_probe" | "anti_entropy" | "compression" | "gossip" => "false".to_owned(),
        "pause_tolerated" => ms(whole(rng, 0, period * 10)),
        "suspicion_alpha" => hundredths(rng, 10, 1000),
        "suspicion_beta" => hundredths(rng, 100, 1000),
        "suspicion_confirmations" => whole(rng, 0, 7).to_string(),
        "accusers_required" => whole(rng, 1, 7).to_string(),
        "witnesses" | "local_health_max" => whole(rng, 0, 16).to_string(),
        "refused_wait" | "phi_pause" => ms(whole(rng, 0, period * 4)),
        "detector" => any(rng, &["heartbeat", "phi", "phi-normal", "phi-akka", "phi-exponential"]),
        "heartbeat_rounds" => whole(rng, 4, 20).to_string(),
        "heartbeat_fanout" => whole(rng, 2, 6).to_string(),
        // Below 5, these formulas raise false alarms so often that a cluster never comes to rest.
        "phi_threshold" if matches!(so_far.detector, Detector::Phi(Normal | Akka)) => {
            format!("{:.2}", whole(rng, 300, 1600).max(500) as f64 / 100.0)
        }
        "phi_threshold" => hundredths(rng, 300, 1600),
        "phi_window" => whole(rng, 8, 400).to_string(),
        "phi_min_deviation" => ms(whole(rng, 1 + period / 20, period)),
        "tick" => ms(scaled(rng, 10, period.max(20))),
        "fanout" | "syncs_max" => whole(rng, 1, 8).to_string(),
        "eager_fanout" => whole(rng, 1, 12).to_string(),
        "batch" => ms(whole(rng, 0, 100)),
        "transmit_factor" => hundredths(rng, 10, 500),
        "damping" => ["counter", "coin", "age"][rng.index(3)].to_owned(),
        "damping_threshold" => whole(rng, 1, 8).to_string(),
        "hot_threshold" => scaled(rng, 1, 1000).to_string(),
        "hot_window" => ms(scaled(rng, 100, 60_000)),
        "hot_bias" => hundredths(rng, 0, 95),
        "hot_shed" | "peer_writes" => scaled(rng, 1, 10_000).to_string(),
        "peer_choice" => ["shuffled", "zoned"][rng.index(2)].to_owned(),
        "zone_crossing" => hundredths(rng, 0, 100),
        "zones" => "a,b".to_owned(),
        "probe_order" => "random".to_owned(),
        "avoid_suspects" => any(rng, &["on", "off"]),
        "broadcast" => "gossip".to_owned(),
        "pull_interval" => ms(scaled(rng, 100, 20_000)),
        "datagram_bytes" => whole(rng, 1200, 9000).to_string(),
        "changes_bytes" => whole(rng, 1024, so_far.datagram_bytes as u64 - 100).to_string(),
        "burst_packets" => whole(rng, 1, 16).to_string(),
        "queue_max" => scaled(rng, 64, 100_000).to_string(),
        "tombstone_bytes_max" | "state_bytes_max" | "keyspace_bytes_max" => {
            scaled(rng, 1 << 30, 1 << 40).to_string()
        }
        "peer_allowance" => scaled(rng, 1024, 1 << 20).to_string(),
        "flap_half_life" => ms(if rng.chance(0.2) { 0 } else { scaled(rng, period, 3_600_000) }),
        "spread_target" => ms(scaled(rng, 50, 10_000)),
        "bytes_per_second" => budget(rng, so_far).to_string(),
        "aggregate_interval" => ms(scaled(rng, 20, 5000)),
        "seed_every" => whole(rng, 1, 20).to_string(),
        "cut_quiet" => ms(whole(rng, 0, period * 5)),
        "split_policy" => any(rng, &["keep-majority", "static-quorum", "keep-oldest", "lease"]),
        "split_quorum" => whole(rng, 1, 10).to_string(),
        "member_retention" => ms(scaled(rng, 20 * period, 2000 * period)),
        "reconciliation" => any(rng, &["sketch", "merkle", "digest"]),
        "scrub_cycle" => ms(scaled(rng, 1000, 3_600_000)),
        "event_window" => ms(scaled(rng, 1000, 300_000)),
        "events_per_origin" => whole(rng, 1, 32).to_string(),
        "clock_bound" => ms(scaled(rng, 1, 600_000)),
        "gc_interval" => ms(if rng.chance(0.3) { 0 } else { scaled(rng, period, 100 * period) }),
        other => panic!("{other} is a setting without a random generator"),
    }
}

/// Never below what probes need.
fn budget(rng: &mut Rng, so_far: &Config) -> u64 {
    scaled(rng, so_far.least_bytes_per_second().max(4_000) as u64, 1_000_000)
}

fn whole(rng: &mut Rng, min: u64, max: u64) -> u64 {
    min + rng.below(max - min + 1)
}

fn hundredths(rng: &mut Rng, min: u64, max: u64) -> String {
    let value = whole(rng, min, max);
    format!("{}.{:02}", value / 100, value % 100)
}

/// Draws a number on a logarithmic scale.
fn scaled(rng: &mut Rng, min: u64, max: u64) -> u64 {
    let mut doublings = 0;
    while min << (doublings + 1) <= max {
        doublings += 1;
    }
    let low = min << rng.below(doublings + 1);
    whole(rng, low, (low * 2).min(max))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::swarm::{Options, Workload};

    #[test]
    fn every_setting_varies_in_some_seeds_and_every_draw_is_valid() {
        let mut varied: BTreeMap<&str, u32> = BTreeMap::new();
        let mut durable = [0; 2];
        for seed in 0..2000 {
            let options = Options::draw(Workload::Network, seed);
            let config = options.config(0).expect("a drawn configuration is valid");
            durable[usize::from(config.durable)] += 1;
            for setting in SETTINGS {
                let set = options.settings.contains_key(setting.name);
                *varied.entry(setting.name).or_default() += u32::from(set);
            }
        }
        for (name, seeds) in varied {
            assert!(seeds >= 20, "{name} differs in {seeds} of 2,000 seeds");
        }
        assert!(durable.iter().all(|&n| n > 400), "{durable:?}");
    }

    #[test]
    fn invalid_settings_are_named() {
        let mut config = Config::lan();
        let mut set_one = |name: &str, text: &str| {
            set(&mut config, &BTreeMap::from([(name.to_owned(), text.to_owned())]))
        };
        assert_eq!(set_one("fanout", "4"), Ok(()));
        let found = set_one("fanuot", "4").unwrap_err();
        assert_eq!(found, "fanuot: expected the name of a setting");
        let found = set_one("tick", "5 parsecs").unwrap_err();
        assert_eq!(found, "tick = 5 parsecs: expected a duration such as 500ms or 5s");
    }
}
