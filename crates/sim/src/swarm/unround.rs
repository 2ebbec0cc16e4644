//! Values that are not round, or are at a limit: what a node accepts, the others must be able to read.

use std::time::Duration;

use tidings_proto::base::flag::{FlagChange, ValueType};
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Command, Contribution};
use tidings_proto::limits::{AGGREGATE_VALUE_MAX, GOSSIP_BYTES_MAX};

use super::action::Action;
use super::options::Step;
use super::run::Run;
use crate::setup::noise;

/// The chance of such a command before each normal step, in percent.
pub(super) const SHARE: u64 = 6;

pub(super) fn draw_step(run: &Run<'_>, rng: &mut Rng) -> Step {
    let known = run.known();
    let host = known[rng.index(known.len())];
    Step { action: Action::Unround { host, seed: rng.u64() }, then_ms: 0 }
}

/// A node may refuse it, as it does a number beyond a limit.
pub(super) fn command(seed: u64) -> Command {
    let mut rng = Rng::from_u64(seed);
    let keyspace = "kv".to_owned();

    match rng.below(6) {
        0 => {
            let values = [f64::MAX, -1e200, AGGREGATE_VALUE_MAX, f64::MIN_POSITIVE, 0.1];
            let value = values[rng.index(values.len())];
            let own = Some(Contribution { value, quantiles: true });
            Command::Contribute { name: "unround".to_owned(), own }
        }
        1 => {
            let values = [".5", "+5", "-0", "1.7976931348623157e308"];
            let value = values[rng.index(values.len())].to_owned();
            let change = FlagChange::Set { kind: ValueType::Number, value };
            Command::Flag { name: "unround".to_owned(), change }
        }
        2 => {
            let values = [i64::MIN, i64::MAX, rng.u64() as i64];
            let operation = Operation::Offer(values[rng.index(values.len())]);
            Command::Update { keyspace, key: b"largest".to_vec(), kind: Kind::Max, operation }
        }
        _ => {
            // About as much as gossip carries.
            let lengths = [0, 1, GOSSIP_BYTES_MAX - rng.index(100)];
            let value = noise(seed, lengths[rng.index(lengths.len())]);
            let writes = vec![(format!("ttl{}", rng.below(3)).into_bytes(), Some(value))];
            let lifetime = Some(Duration::from_nanos(1 + rng.below(TTL_NANOS_MAX)));
            Command::WriteWith { keyspace, writes, lifetime, client_flags: rng.u64() }
        }
    }
}

/// A longer TTL would outlast the scenario. After a restart of all nodes, they ask each other for it
/// until it ends, so the cluster would not become idle.
const TTL_NANOS_MAX: u64 = 5_000_000_000;
