//! Fails a sweep that excuses more of its cases than it used to.

use std::fmt::Debug;

/// Fails if the `share` of excused cases exceeds the `usual` one by more than chance explains.
///
/// `trials` is the number of independent cases, such as seeds. Any change of timing draws them
/// anew, so a small sweep notices only a large rise. Chosen seeds are no sample, and never fail.
#[track_caller]
pub fn assert_excused_as_usual(excuse: impl Debug, share: f64, usual: f64, trials: u64) {
    let found = format!("{excuse:?}: a share of {share:.4} in {trials} trials, usually {usual}");
    println!("{found}");

    if crate::chosen_seeds().is_none() {
        assert!(!has_risen(share, usual, trials), "more cases are excused. {found}");
    }
}

/// Hoeffding's bound also holds for trials that are excused only in part.
fn has_risen(share: f64, usual: f64, trials: u64) -> bool {
    assert!((0.0..=1.0).contains(&share), "a share of {share}: expected 0 to 1");

    let odds = (usual / share).powf(share) * ((1.0 - usual) / (1.0 - share)).powf(1.0 - share);
    share > usual && odds.powf(trials as f64) < CHANCE_MIN
}

/// About three standard deviations.
const CHANCE_MIN: f64 = 0.01;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_sweep_notices_a_smaller_rise() {
        for (trials, by_chance, risen) in [(10, 0.6, 0.7), (500, 0.25, 0.26), (10_000, 0.21, 0.22)]
        {
            assert!(!has_risen(by_chance, 0.2, trials), "{trials}");
            assert!(has_risen(risen, 0.2, trials), "{trials}");
            assert!(has_risen(1.0, 0.2, trials), "{trials}");
            assert!(!has_risen(0.0, 0.2, trials), "{trials}");
        }
    }

    #[test]
    fn an_excuse_that_was_never_needed_fails_at_once() {
        assert!(has_risen(0.001, 0.0, 1000));
        assert!(!has_risen(0.0, 0.0, 1000));
    }
}
