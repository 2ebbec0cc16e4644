//! Shows the progress of a long check or salvage, and lets the caller end it.

use std::io;
use std::time::{Duration, Instant};

/// Follows the opening of the files.
pub trait Observer {
    /// A salvage begins, which takes about as long as writing all records anew.
    fn found_damage(&mut self, _text: &str) {}

    /// Ends the work with an error. The next opening goes on with it.
    fn wants_to_stop(&mut self) -> bool {
        false
    }
}

/// Observes nothing.
impl Observer for () {}

pub(super) struct Meter<'a> {
    pub(super) observer: &'a mut dyn Observer,
    shown: Instant,
}

impl Meter<'_> {
    pub(super) fn new(observer: &mut dyn Observer) -> Meter<'_> {
        Meter { observer, shown: Instant::now() }
    }

    pub(super) fn show(&mut self, verb: &str, done: usize, total: usize) -> io::Result<()> {
        if self.shown.elapsed() >= PAUSE {
            self.shown = Instant::now();
            tracing::info!("the store has {verb} {done} of {total} tables");
        }
        match self.observer.wants_to_stop() {
            true => Err(io::Error::new(io::ErrorKind::Interrupted, "the node is stopping")),
            false => Ok(()),
        }
    }
}

const PAUSE: Duration = Duration::from_secs(5);
