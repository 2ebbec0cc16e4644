//! The data of the service. Any node can load any shard, as it would from object storage.

use std::time::Duration;

pub(crate) const SHARDS: u16 = 16;
const NUMBERS_PER_SHARD: u16 = 4096;
/// The tests have slow loads, which a deployment must wait for.
const DOWNLOAD_TIME: Duration = Duration::from_millis(if cfg!(test) { 5000 } else { 100 });

pub(crate) struct Shard {
    is_prime: Vec<bool>,
}

pub(crate) fn shard_of(number: u16) -> u16 {
    number / NUMBERS_PER_SHARD
}

impl Shard {
    pub(crate) async fn load(shard: u16) -> Shard {
        tokio::time::sleep(DOWNLOAD_TIME).await;

        let first = usize::from(shard * NUMBERS_PER_SHARD);
        let mut is_prime = vec![true; NUMBERS_PER_SHARD.into()];
        for factor in 2..256 {
            let lowest = first.next_multiple_of(factor).max(factor * factor);
            for multiple in (lowest..first + is_prime.len()).step_by(factor) {
                is_prime[multiple - first] = false;
            }
        }
        Shard { is_prime }
    }

    pub(crate) fn look_up(&self, number: u16) -> String {
        let is_prime = number >= 2 && self.is_prime[usize::from(number % NUMBERS_PER_SHARD)];
        let verdict = if is_prime { "prime" } else { "not prime" };
        format!("{number} is {verdict}")
    }
}
