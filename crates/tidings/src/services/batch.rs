//! Lets a caller change many services as one. The publisher may run on another thread, where it
//! would write the first changes while the caller still makes the others.

use tokio::sync::watch;

use super::publisher::Offers;

/// No change of this node's services is written until this is dropped, so keep it only briefly.
#[derive(Debug)]
#[must_use]
pub struct Batch<'a>(&'a watch::Sender<Offers>);

impl Batch<'_> {
    pub(super) fn open(offers: &watch::Sender<Offers>) -> Batch<'_> {
        offers.send_if_modified(|offers| {
            offers.open_batches += 1;
            false
        });
        Batch(offers)
    }
}

impl Drop for Batch<'_> {
    fn drop(&mut self) {
        // Also without a change, because the publisher may have begun to wait for another reason.
        self.0.send_modify(|offers| offers.open_batches -= 1);
    }
}
