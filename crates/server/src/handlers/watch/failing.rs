//! Knows which watches fail now, so that their alarm lasts exactly as long.

use parking_lot::Mutex;
use tidings::Node;
use tidings::watch::Alarm;

static FAILING: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// The watch counts as failing until this is dropped.
pub(super) struct Failing(String);

impl Failing {
    pub(super) async fn report(node: &Node, watch: &str, reason: String) -> Failing {
        FAILING.lock().push(watch.to_owned());
        let failing = Failing(watch.to_owned());
        node.raise_alarm(Alarm::WatchFailed { watch: watch.to_owned(), reason }).await;
        failing
    }
}

impl Drop for Failing {
    fn drop(&mut self) {
        let mut failing = FAILING.lock();
        let at = failing.iter().position(|watch| *watch == self.0).expect("it was reported");
        failing.swap_remove(at);
    }
}

pub(crate) fn is_failing(watch: &str) -> bool {
    FAILING.lock().iter().any(|it| it == watch)
}
