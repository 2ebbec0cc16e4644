//! What the tests that try many cases share: their size, their seeds, and a limit on excuses.

mod excuses;

use std::env;
use std::ops::Range;

pub use excuses::assert_excused_as_usual;

/// Chooses a count or a size: for `make test`, for `THOROUGH=1` as in CI, or for `SOAK=1`.
pub fn sized<T>(quick: T, thorough: T, full: T) -> T {
    if is_set("SOAK") {
        full
    } else if is_set("THOROUGH") {
        thorough
    } else {
        quick
    }
}

/// Whether the tests have their smallest size, in which a rare case may not occur.
pub fn is_quick() -> bool {
    sized(true, false, false)
}

/// Whether the tests have their full size.
pub fn soak() -> bool {
    sized(false, false, true)
}

/// So many seeds from 0 on, unless others are chosen.
pub fn seeds(count: u64) -> Range<u64> {
    chosen_seeds().unwrap_or(0..count)
}

/// The seeds that `SEEDS=17..18` asks for.
pub fn chosen_seeds() -> Option<Range<u64>> {
    let text = env::var("SEEDS").ok()?;
    let ends = text.split_once("..");
    let range = ends.and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));

    let range = range.filter(|range| !range.is_empty());
    Some(range.unwrap_or_else(|| panic!("SEEDS={text}: expected a range such as 17..18")))
}

fn is_set(name: &str) -> bool {
    env::var_os(name).is_some_and(|value| !value.is_empty() && value != "0")
}
