//! Which members own a key: rendezvous hashing, with copies, zones and weights.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! # let _a = network.node("a").tag("zone", "east").start().await?;
//! # let _b = network.node("b").tag("zone", "east").start().await?;
//! # let node = network.node("c").tag("zone", "west").start().await?;
//! # node.joined().await?;
//! use tidings::Owners;
//!
//! let owners = Owners::among(node.members().healthy()).copies(2).zones("zone");
//! let shard = owners.of("shard-17");
//! assert_ne!(shard[0].tag("zone"), shard[1].tag("zone"));
//! # Ok(()) }
//! ```
//!
//! The result depends only on the key, and on the names, zones and weights of the members. It is the
//! same in every release and on every platform. A member that restarts gets the same keys again.
//! When one comes or goes, only the copies that it gains or loses move.
//!
//! # When two nodes disagree
//!
//! Nodes that pass different members can get different owners. That happens while news of a join, a
//! leave or a tag spreads, while only some suspect a member, and for as long as a partition lasts.
//! Among the [healthy](crate::Members::healthy) members, each side of a partition owns every key.
//!
//! That suits caches, and work that may run twice.
//!
//! A node that has not joined yet knows only itself, so it owns every key too. If a node gets a
//! request for a key that it does not own, let it serve or refuse the request. Do not forward it,
//! because nodes that disagree can forward it in a circle.
//!
//! # One owner for each shard
//!
//! If a shard must not have two owners, copy the example `handover`. It comes with this crate, in
//! the folder `examples/handover`. Its old owner releases a shard before the new one serves it, and
//! only the majority of a partition serves at all. Take its files except `main.rs`, add the crates
//! `futures-util` and `tracing`, implement the trait `Shards`, and start each worker like this:
//!
//! ```no_run
//! # use tidings::{Builder, Config, Error, Node};
//! # mod worker {
//! #     use super::*;
//! #     pub fn configure(node: Builder, _: Config) -> Builder { node }
//! #     pub async fn hold_shards(_: &Node, _: &(), _: ()) -> Result<(), Error> { Ok(()) }
//! # }
//! # fn main() {}
//! # async fn run(name: &str, seeds: [&str; 3], my_shards: (), shutdown_signal: ())
//! # -> Result<(), Box<dyn std::error::Error>> {
//! let node = worker::configure(Node::builder(name), Config::lan())
//!     .own_thread()
//!     .bind("0.0.0.0:7946")
//!     .keyring("tidings.key")
//!     .data_dir("/var/lib/my-service/tidings")
//!     .join(seeds)
//!     .start()
//!     .await?;
//! node.joined().await?;
//!
//! worker::hold_shards(&node, &my_shards, shutdown_signal).await?;
//! node.leave().await?;
//! node.stop().await;
//! # Ok(()) }
//! ```
//!
//! - **Run at least three workers, each with a data directory.** If one can return with its
//!   directory at a new address, set [`unique_data_dir`](crate::Config::unique_data_dir).
//! - **If most workers are lost, or lose their directories, none serves.** They log a warning after
//!   a minute, and [`Node::force_leave_failed`](crate::Node::force_leave_failed) recovers.
//! - **Restart a crashed worker only after 20 s,** or later if there are more than ten, or if several
//!   keep crashing. One that keeps crashing and returning sooner holds up every failover.
//! - **Give all workers the same list of at least three seeds.** Behind a single DNS name, several
//!   clusters can begin, and each has owners until they merge.
//! - **A paused program can act on an old answer.** Where that would do harm, let the owner also
//!   take a lock of the module `strong`, which has a fencing token.
//!
//! The file `README.md` in the example's folder has all of its rules and guarantees.
//!
//! # A rule for partitions only
//!
//! The example builds on [`KeepMajority`](crate::config::SplitPolicy::KeepMajority) and
//! [`Node::take_over`](crate::Node::take_over). With that policy on all nodes, the rule below keeps a
//! job from running on both sides of a partition, if you decide again after each change. **It still
//! gives two owners in a deployment,** and whenever else the job moves between live members.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
//! # use tidings::Owners;
//! let split = node.take_over().await?;
//! let members = node.members();
//! let holders = members.iter().filter(|member| split.free.iter().all(|free| free.id != member.id));
//! let is_mine = split.may_hold && Owners::among(holders).of("job")[0].name == node.name();
//! # Ok(()) }
//! ```
//!
//! The smaller side loses `may_hold` before the larger side lists its members as free, and after
//! the partition, the keys return in the same way. So a key has no working owner for some seconds,
//! and none at all while no side has a majority. The program must give up its keys within seconds,
//! which it cannot do while it is paused or hangs.
//!
//! If a partition hides a join or a change of a weight from the old owner of a key, both owners
//! hold the key until the old one loses `may_hold`.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use crate::members::Member;

/// Assigns keys to a fixed set of members. Keep it for many keys, and make a new one when the
/// members change. [The module](crate::owners) has an example, and says when nodes disagree.
///
/// Nodes that disagree give a key two owners. [A handover](crate::owners#one-owner-for-each-shard)
/// prevents that.
#[derive(Clone, Debug)]
#[must_use]
pub struct Owners {
    /// Sorted by name.
    candidates: Vec<Candidate>,
    copies: usize,
    zone_count: usize,
}

impl Owners {
    /// Takes these members, in any order and whatever their status. If several have one name, only
    /// one counts, and a live one is preferred.
    pub fn among(members: impl IntoIterator<Item = impl Borrow<Member>>) -> Owners {
        let mut members = Vec::from_iter(members.into_iter().map(|member| member.borrow().clone()));
        members.sort_by(|a, b| (&a.name, a.status, a.id).cmp(&(&b.name, b.status, b.id)));
        members.dedup_by(|later, first| later.name == first.name);

        let candidates = members.into_iter().map(Candidate::new).collect();
        Owners { candidates, copies: 1, zone_count: 1 }
    }

    /// How many owners each key has. The default is one. A higher number only appends owners.
    pub fn copies(mut self, copies: usize) -> Owners {
        self.copies = copies;
        self
    }

    /// Spreads the owners of each key as evenly as possible over the values of this tag, which is
    /// usually `zone`. The members without it form one more zone. The first owner stays the same.
    ///
    /// Zones take precedence over weights. With three zones and three copies, a member that is
    /// alone in its zone has every key.
    pub fn zones(mut self, tag: &str) -> Owners {
        let mut numbers = BTreeMap::new();
        for Candidate { member, zone, .. } in &mut self.candidates {
            let unused = numbers.len();
            *zone = *numbers.entry(member.tag(tag)).or_insert(unused);
        }

        self.zone_count = numbers.len();
        self
    }

    /// Makes each member the first owner of a share of the keys that is proportional to its weight.
    /// A member of weight 0 owns nothing. By default, all have the same weight.
    ///
    /// All nodes must use the same weights, so take them from a tag:
    /// `|member| member.tag("cores").and_then(|cores| cores.parse().ok()).unwrap_or(1)`.
    ///
    /// A change of a tag does not wake a watch of member keys. So if you compute the owners
    /// whenever a key such as `ready` changes, publish the weight as the value of that key instead.
    ///
    /// When a weight changes, only copies that this member gains or loses move. The second and
    /// later copies follow the weights less closely, because a member has at most one copy of a
    /// key. The shares are random, so a share of 100 keys typically deviates by 10 % from its
    /// expected size, and a share of 10,000 keys by 1 %.
    pub fn weights(mut self, mut weight: impl FnMut(&Member) -> u32) -> Owners {
        for candidate in &mut self.candidates {
            candidate.weight = weight(&candidate.member);
        }
        self
    }

    /// The owners of a key, the preferred one first. If there are too few members, the list is
    /// shorter than [`Owners::copies`], or empty. The time is proportional to members times copies.
    #[must_use]
    pub fn of(&self, key: impl AsRef<[u8]>) -> Vec<&Member> {
        let mut bids = self.bids(key.as_ref());
        let mut taken = vec![0_usize; self.zone_count];
        let mut owners = Vec::new();

        while owners.len() < self.copies {
            let in_zone = |bid: &Bid<'_>| taken[bid.candidate.zone];
            let places = bids.iter().enumerate();
            let best = places.min_by(|(_, a), (_, b)| in_zone(a).cmp(&in_zone(b)).then(a.rank(b)));
            let Some((place, _)) = best else { break };

            let winner = bids.swap_remove(place).candidate;
            taken[winner.zone] += 1;
            owners.push(&winner.member);
        }
        owners
    }

    fn bids(&self, key: &[u8]) -> Vec<Bid<'_>> {
        let key_hash = hash(key) as u64;
        // A higher draw never has a longer distance, so equal weights need no logarithms.
        let is_weighted = self.candidates.windows(2).any(|pair| pair[0].weight != pair[1].weight);

        let bidders = self.candidates.iter().filter(|candidate| candidate.weight > 0);
        Vec::from_iter(bidders.map(|candidate| {
            let draw = mix(key_hash ^ candidate.name_hash) | 1;
            Bid { candidate, draw, distance: if is_weighted { distance(draw) } else { 0 } }
        }))
    }
}

// design/owners.md specifies all that follows. Any change would move the keys of programs.

#[derive(Clone, Debug)]
struct Candidate {
    member: Member,
    name_hash: u64,
    weight: u32,
    zone: usize,
}

/// The claim of one candidate to one key.
struct Bid<'a> {
    candidate: &'a Candidate,
    draw: u64,
    distance: u64,
}

impl Candidate {
    fn new(member: Member) -> Candidate {
        // Keys take the other half, or a member would always lose the key that equals its name.
        let name_hash = (hash(member.name.as_bytes()) >> 64) as u64;
        Candidate { member, name_hash, weight: 1, zone: 0 }
    }
}

impl Bid<'_> {
    /// The lesser one wins. It has the least distance for its weight.
    fn rank(&self, other: &Bid<'_>) -> Ordering {
        let own = u128::from(self.distance) * u128::from(other.candidate.weight);
        let others = u128::from(other.distance) * u128::from(self.candidate.weight);
        let by_name = || self.candidate.member.name.cmp(&other.candidate.member.name);
        own.cmp(&others).then(other.draw.cmp(&self.draw)).then_with(by_name)
    }
}

fn hash(bytes: &[u8]) -> u128 {
    u128::from_le_bytes(*blake3::hash(bytes).as_bytes().first_chunk().expect("16 bytes of 32"))
}

/// The output function of SplitMix64.
fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// `-log2(draw / 2^64)` with 32 binary places, each of which takes one squaring. The logarithm of
/// floats would differ between platforms.
fn distance(draw: u64) -> u64 {
    let zeros = draw.leading_zeros();
    let mut mantissa = (draw << zeros) >> 32;
    let mut fraction = 0;
    for _ in 0..32 {
        let square = mantissa * mantissa;
        let bit = square >> 63;
        mantissa = square >> (31 + bit);
        fraction = 2 * fraction + bit;
    }

    (u64::from(zeros + 1) << 32) - fraction
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distance_is_the_logarithm_and_never_rises() {
        let random = (1..2000).map(|number| mix(number) >> (number % 64));
        let edges = (1..64).flat_map(|power| [(1 << power) - 1, 1 << power]);
        for draw in random.chain(edges).chain([u64::MAX]).map(|draw| draw | 1) {
            let exact = 64.0 - (draw as f64).log2();
            assert!((distance(draw) as f64 / 2_f64.powi(32) - exact).abs() < 2e-9, "{draw}");
            assert!(distance(draw.saturating_add(2 + (draw >> 31))) <= distance(draw), "{draw}");
        }
    }

    /// From the program in `design/owners.md`. The last bit would change the owner of too few keys
    /// to notice.
    #[test]
    fn distances_never_change() {
        let sum: u64 = (1..1000).map(|number| distance(mix(number) | 1)).sum();
        assert_eq!(sum, 6_328_371_200_413);
    }
}
