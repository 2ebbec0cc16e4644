//! Loads sessions in bulk, and sends requests for them at a given rate.

use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{array, io, thread};

use crate::ledger::{Ledger, Request, mix};
use crate::resp::Connection;
use crate::{Load, PATIENCE};

const SLOTS: u16 = 16_384;
/// As many as Tidings has partitions.
const RANGES: u16 = 1024;

impl Load<'_> {
    /// In Tidings, the writes of a partition share their batches.
    pub fn open_by_slot(&self, ledger: Ledger) -> io::Result<Ledger> {
        let table = crc_table();
        self.open(ledger, |key| {
            let slot = crc(&table, Request::Open(key).key().as_bytes()) % SLOTS;
            u64::from(slot) << (u64::BITS - SLOTS.ilog2())
        })
    }

    pub fn open_by_name(&self, ledger: Ledger) -> io::Result<Ledger> {
        self.open(ledger, |key| mix(key as u64))
    }

    /// Keys load fastest in the order of their `position` in the server's files. That alone would
    /// leave tables that hardly overlap, so the last twentieth takes ranges of them at random.
    fn open(&self, ledger: Ledger, position: impl Fn(usize) -> u64) -> io::Result<Ledger> {
        let scattered = |position: u64| (mix(position >> (u64::BITS - RANGES.ilog2())), position);

        let mut order = Vec::from_iter(self.new_keys());
        let (first, last) = order.split_at_mut(self.new_keys().len() / 20 * 19);
        first.sort_by_cached_key(|&key| position(key));
        last.sort_by_cached_key(|&key| scattered(position(key)));

        self.fill(ledger, &order, |_, key| Request::Open(key))
    }

    /// Each client sends one request at a random moment of each of its periods.
    pub fn pace(
        &self,
        ledger: Ledger,
        next: fn(&mut Ledger, usize) -> Request,
    ) -> io::Result<Ledger> {
        let period = match self.option {
            "" => None,
            rate => {
                let rate: u32 = rate.parse().map_err(io::Error::other)?;
                Some(Duration::from_secs(self.clients as u64) / rate)
            }
        };
        let ledger = Mutex::new(ledger);
        let locked = || ledger.lock().expect("no panic");

        self.in_threads(|client| {
            let mut connection = Connection::open(self.address(client), PATIENCE)?;
            let began = Instant::now();
            for turn in 0_u32.. {
                let now = began.elapsed();
                let periods = f64::from(turn) + locked().random_share();
                let due = period.map_or(now, |period| period.mul_f64(periods));
                if due.max(now) >= self.time {
                    break;
                }
                thread::sleep(due.saturating_sub(now));

                let request = next(&mut locked(), client);
                let sent = Instant::now();
                connection.queue(request)?;
                connection.flush()?;
                let reply = connection.reply()?;

                // Without the time behind the previous reply, a stall would count only once.
                let waited = sent.elapsed() + now.saturating_sub(due);
                locked().record(request, &reply);
                locked().has_waited(waited);
            }
            Ok(())
        })?;

        locked().stop();
        Ok(ledger.into_inner().expect("no panic"))
    }
}

/// CRC-16/XMODEM, from which Redis Cluster takes a key's slot.
fn crc(table: &[u16; 256], bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |crc, &byte| crc << 8 ^ table[usize::from(crc >> 8) ^ usize::from(byte)])
}

fn crc_table() -> [u16; 256] {
    array::from_fn(|byte| (0..8).fold((byte as u16) << 8, |crc, _| crc << 1 ^ (crc >> 15) * 0x1021))
}
