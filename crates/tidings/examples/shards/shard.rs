//! The data of the service. Any node can load any shard, as it would from object storage.

use std::collections::BTreeSet;
use std::time::Duration;

pub(crate) const SHARDS: u16 = 16;
const NUMBERS_PER_SHARD: u16 = 4096;

pub(crate) struct Shard {
    primes: BTreeSet<u16>,
}

pub(crate) fn shard_of(number: u16) -> u16 {
    number / NUMBERS_PER_SHARD
}

impl Shard {
    pub(crate) async fn load(shard: u16) -> Shard {
        tokio::time::sleep(Duration::from_millis(100)).await; // stands for a download

        let first = shard * NUMBERS_PER_SHARD;
        let numbers = first.max(2)..=first + (NUMBERS_PER_SHARD - 1);
        let is_prime = |number: &u16| !(2..=number.isqrt()).any(|by| number.is_multiple_of(by));
        Shard { primes: numbers.filter(is_prime).collect() }
    }

    pub(crate) fn look_up(&self, number: u16) -> String {
        let verdict = if self.primes.contains(&number) { "prime" } else { "not prime" };
        format!("{number} is {verdict}")
    }
}
