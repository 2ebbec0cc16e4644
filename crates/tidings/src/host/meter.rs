//! Counts the bytes of one exchange, which goes on for as long as they keep moving.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::flow::transfer::{REPORT_INTERVAL, TransferDeadline, longest_time};
use tokio::time::{Instant, timeout_at};

use crate::mutex::locked;

/// Clones share their counts.
#[derive(Clone)]
pub(crate) struct Meter {
    began: Instant,
    reading: Arc<Mutex<MeterReading>>,
}

struct MeterReading {
    deadline: TransferDeadline,
    granted: Duration,
    received: usize,
}

impl Meter {
    /// `timeout` applies if there is no progress.
    pub(crate) fn start(timeout: Duration) -> Meter {
        let deadline = TransferDeadline::new(timeout);
        let reading = MeterReading { deadline, granted: Duration::ZERO, received: 0 };
        Meter { began: Instant::now(), reading: Arc::new(Mutex::new(reading)) }
    }

    pub(crate) fn on_sent(&self, bytes: usize) {
        locked(&self.reading).deadline.on_bytes(bytes, self.began.elapsed());
    }

    pub(crate) fn on_received(&self, bytes: usize) {
        let mut reading = locked(&self.reading);
        reading.deadline.on_bytes(bytes, self.began.elapsed());
        reading.received += bytes;
    }

    /// Adds the time for bytes whose progress the buffers of a transport may hide.
    pub(crate) fn grant(&self, bytes: usize) {
        locked(&self.reading).granted += longest_time(bytes);
    }

    /// Runs the exchange; `None` if it times out. `report` gets the received bytes as they grow.
    pub(crate) async fn watch<T>(
        &self,
        mut exchange: Pin<&mut impl Future<Output = T>>,
        report: impl Fn(usize),
    ) -> Option<T> {
        let mut reported = 0;
        loop {
            let next_look = self.deadline().min(Instant::now() + REPORT_INTERVAL);
            if let Ok(outcome) = timeout_at(next_look, &mut exchange).await {
                return Some(outcome);
            }

            let received = locked(&self.reading).received;
            if received > reported {
                report(received);
                reported = received;
            }
            if self.deadline() <= Instant::now() {
                return None;
            }
        }
    }

    fn deadline(&self) -> Instant {
        let reading = locked(&self.reading);
        self.began + reading.deadline.at() + reading.granted
    }
}
