//! Counts and logs the wrong tokens that clients send to each port.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

pub static HTTP: WrongTokens = WrongTokens::at("http");
pub static REDIS: WrongTokens = WrongTokens::at("redis");

pub struct WrongTokens {
    pub port: &'static str,
    count: AtomicU64,
    logged_at: Mutex<Option<Instant>>,
}

impl WrongTokens {
    const fn at(port: &'static str) -> WrongTokens {
        WrongTokens { port, count: AtomicU64::new(0), logged_at: Mutex::new(None) }
    }

    /// The token is not logged, because it may be a right one with a typing error.
    pub fn note(&self, from: SocketAddr) {
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        let mut logged_at = self.logged_at.lock();
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_PAUSE) {
            *logged_at = Some(Instant::now());
            let (port, from) = (self.port, from.ip().to_canonical());
            tracing::warn!(
                "{port}: refused an unknown token from {from} ({count} since the start)"
            );
        }
    }

    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }
}

const LOG_PAUSE: Duration = Duration::from_secs(10);
