//! Draws the picture of the README from a simulated run, and keeps the committed file current.
//! After a change of behaviour, `REWRITE=1 cargo test -p tidings-sim --test sim picture::` draws it
//! anew.

mod drawing;
mod pacing;
mod recording;
mod steps;

use std::fs;
use std::path::Path;

use tidings_sweep::{seeds, sized};

use drawing::draw;
use recording::Recording;
use steps::steps;

const PICTURE: &str = "docs/concepts/pictures/run.svg";
/// Any seed tells the same story. With this one, few arrows cross.
const SEED: u64 = 7;

#[test]
fn the_picture_shows_what_the_protocol_does() {
    let drawn = draw(&steps(&Recording::new(SEED)));
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PICTURE);
    if std::env::var_os("REWRITE").is_some() {
        return fs::write(path, drawn).expect(PICTURE);
    }

    let committed = fs::read_to_string(path).expect(PICTURE);
    assert!(
        committed.lines().eq(drawn.lines()),
        "{PICTURE} shows another run. After a change of behaviour, REWRITE=1 draws it anew"
    );
}

/// `steps` panics if a run does not bear out a caption.
#[test]
fn other_runs_have_the_same_steps() {
    for seed in seeds(sized(3, 30, 300)) {
        let steps = steps(&Recording::new(seed));
        assert!(steps.iter().all(|step| !step.arrows.is_empty()), "seed {seed}");
    }
}
