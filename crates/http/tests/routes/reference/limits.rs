//! Writes the page of limits: `limits.txt`, with a value from the code for each placeholder.
//!
//! | Placeholder | Value |
//! |---|---|
//! | `{bytes store::KEY_BYTES_MAX}` | One of [`public_values`]. |
//! | `{count redis/src/service.rs WALKS_MAX}` | A private constant in that file. |
//! | `{count redis/src/connection.rs LIMITS "arguments: "}` | What follows the quoted marks. |

use std::time::Duration;

use tidings::queries;
use tidings_consensus::limits as raft;
use tidings_proto::base::flag::Share;
use tidings_proto::base::{session, shares};
use tidings_proto::trust::certificate;
use tidings_proto::{Config, limits as gossip};
use tidings_server::{api, backup, text};
use tidings_store::limits as store;

use super::sources;
use crate::generated::check_or_rewrite;

#[test]
fn the_page_of_limits_is_up_to_date() {
    let (words, public) =
        (sources::read("http/tests/routes/reference/limits.txt"), public_values());
    let mut parts = words.split('{');
    let mut page = parts.next().unwrap().to_owned();

    for part in parts {
        let (placeholder, rest) = part.split_once('}').expect(part);
        let (unit, place) = placeholder.split_once(' ').expect(placeholder);
        let value = value(place, &public).unwrap_or_else(|| panic!("the code has no {place}"));
        page += &(shown(value, unit) + rest);
    }
    check_or_rewrite("reference/limits.md", "Limits", &page);
}

/// Pairs the text of each expression with its value. Times are in milliseconds.
macro_rules! values {
    ($($number:expr),*; $($time:expr),*) => {
        vec![
            $((stringify!($number), $number as f64),)*
            $((stringify!($time), Duration::as_millis(&$time) as f64),)*
        ]
    };
}

fn public_values() -> Vec<(&'static str, f64)> {
    let defaults = Config::default();
    let mut values = values![
        gossip::MEMBERS_MAX, gossip::NAME_BYTES_MAX, gossip::TAGS_MAX, gossip::FACTS_BYTES_MAX,
        gossip::SEEDS_MAX, gossip::KEY_BYTES_MAX, gossip::VALUE_BYTES_MAX, gossip::ENTRIES_MAX,
        gossip::KEYSPACES_MAX, gossip::KEYSPACE_BYTES_MAX, gossip::LIFETIME_MS_MAX,
        gossip::WRITES_PER_COMMAND_MAX, gossip::PENDING_WRITES_MAX, gossip::RECEIPTS_MAX,
        gossip::CONFLICTS_MAX, gossip::DELETES_MAX, gossip::HELD_MAX, gossip::HELD_BYTES_MAX,
        gossip::FLAGS_MAX, gossip::FLAG_NAME_BYTES_MAX, gossip::FLAG_VALUE_BYTES_MAX,
        gossip::AGGREGATES_MAX, gossip::AGGREGATE_NAME_BYTES_MAX, gossip::EVENT_NAME_BYTES_MAX,
        gossip::EVENT_PAYLOAD_BYTES_MAX, gossip::EVENTS_KEPT_MAX, gossip::PROTECTED_MAX,
        gossip::STREAM_BYTES_MAX,
        defaults.state_bytes_max, defaults.keyspace_bytes_max, defaults.events_per_origin,
        session::SESSION_WRITERS_MAX, session::SESSION_AGE_MS_MAX, Share::TOLERATED_POINTS_MAX,
        certificate::SERVICES_BYTES_MAX,
        queries::NAME_BYTES_MAX, queries::PAYLOAD_BYTES_MAX, queries::ANSWER_BYTES_MAX,
        queries::OPEN_MAX,
        raft::STATE_BYTES_MAX, raft::OPERATIONS_MAX, raft::TRANSACTION_BYTES_MAX,
        raft::RESULT_BYTES_MAX, raft::SESSIONS_MAX, raft::SESSION_BYTES_MAX, raft::PREFIXES_MAX,
        raft::VOTERS_MAX, raft::KEY_BYTES_MAX, raft::VALUE_BYTES_MAX,
        store::KEY_BYTES_MAX, store::STRING_BYTES_MAX, store::VALUE_BYTES_MAX,
        store::COLLECTION_BYTES_MAX, store::RECORD_BYTES_MAX, store::TRANSACTION_BYTES_MAX,
        store::LIFETIME_MS_MAX, store::DATABASES, store::MEMBERS_MAX, store::COPIES_MAX,
        store::REQUESTS_MAX,
        shares::EVENTS.bytes(), shares::WATCH_FEED.bytes(), shares::REDIS_BUFFERS.bytes(),
        shares::RELAYED_MESSAGES.bytes(), shares::SCRIPT.bytes(), shares::SCRIPT_TEXTS.bytes(),
        shares::ACL_RECORDS.bytes(),
        api::consensus::BACKUP_BYTES_MAX, backup::file::LINE_BYTES_MAX,
        backup::store::BLOCK_BYTES_MAX, text::FILE_BYTES_MAX, text::CREDENTIALS_BYTES_MAX;
        defaults.clock_bound, queries::TIMEOUT_MAX, raft::TTL_MIN, raft::TTL_MAX,
        raft::LOCK_DELAY_MAX
    ];
    values.push(("gossip::AGGREGATE_VALUE_MAX", gossip::AGGREGATE_VALUE_MAX));
    values
}

fn value(place: &str, public: &[(&str, f64)]) -> Option<f64> {
    let Some((file, within)) = place.split_once(' ') else {
        return public.iter().find(|(name, _)| *name == place).map(|(_, value)| *value);
    };

    let mut parts = within.split('"');
    let constant = parts.next()?.trim();
    let declaration = format!("const {constant}:");
    let mut marks = if constant.is_empty() { Vec::new() } else { vec![declaration.as_str(), "="] };
    marks.extend(parts.step_by(2));

    // A private constant may be computed from public ones, which it names without their module.
    let imported = |name: &str| {
        let mut found = public.iter().filter(|(path, _)| path.ends_with(&format!("::{name}")));
        found.next().filter(|_| found.next().is_none()).map(|(_, value)| *value)
    };
    sources::evaluate(sources::expression_after(&sources::read(file), &marks)?, &imported)
}

fn shown(value: f64, unit: &str) -> String {
    const DAY: f64 = 86_400_000.0;
    match unit {
        "count" => number(value),
        "percent" => format!("{} %", value / 100.0), // from basis points
        "bytes" => {
            let units = [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")];
            let fits = |size: f64| value >= size && (2.0 * value) % size == 0.0;
            let (size, name) = units.into_iter().find(|(size, _)| fits(f64::from(*size))).unwrap();
            format!("{} {name}", number(value / f64::from(size)))
        }
        "time" => {
            let units = [(366.0 * DAY, "year"), (DAY, "day"), (3_600_000.0, "hour")];
            let short = [(60_000.0, "minute"), (1000.0, "second"), (1.0, "millisecond")];
            let (size, name) =
                units.into_iter().chain(short).find(|it| value % it.0 == 0.0).unwrap();
            format!("{} {name}{}", number(value / size), if value == size { "" } else { "s" })
        }
        _ => panic!("unit {unit:?}: expected count, percent, bytes or time"),
    }
}

/// With commas between the thousands.
fn number(value: f64) -> String {
    match value {
        ..1000.0 => value.to_string(),
        1e15.. => format!("{value:e}"),
        _ => format!("{},{:03}", number((value / 1000.0).floor()), value % 1000.0),
    }
}
