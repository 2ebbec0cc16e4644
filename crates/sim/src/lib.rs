//! A deterministic simulator that runs the unmodified protocol core in a virtual network.
//!
//! A [`World`] holds hosts, a network between them and one queue of future events. A host has an
//! address, a clock, a disk and at most one running process. Equal seeds and equal calls produce
//! equal traces, byte for byte: the simulator uses no threads, no system clock and no unordered
//! maps.
//!
//! | module | what it does |
//! |---|---|
//! | [`world`] | runs the event queue and dispatches the outputs of nodes |
//! | `control` | how a test acts on a world and reads it |
//! | [`network`] | delays, loses, duplicates, reorders and corrupts packets |
//! | [`region`] | adds delay by distance |
//! | [`firewall`] | blocks packets between sets of hosts |
//! | [`wire_version`] | simulates other protocol versions |
//! | [`disk`] | a disk that loses recent writes in a crash |
//! | [`clock`] | clocks that are wrong, drift or step |
//! | [`fault`] | crashes, restarts, pauses, slow nodes |
//! | `signing` | nodes with certificates, and what their transport proves |
//! | [`lying`] | lets a test speak for one of them |
//! | `withholding` | lets some of them pass on nothing that others have signed |
//! | [`services`] | gives hosts services that change |
//! | [`shortage`] | overloads them while their services change |
//! | [`observe`] | records events, acknowledged writes and traffic |
//! | [`trace`] | hashes everything that happens, or writes it as text |
//! | `recording` | writes that hash and the counters of each world to a file, on request |
//! | [`check`] | the rules that every run must keep, one per file |
//! | [`setup`] | helpers that create and measure worlds |
//! | [`choice`] | enumerates all schedules of a small scenario |
//! | [`script`] | scenarios as text files with their expected trace |
//! | [`swarm`] | random scenarios from a seed |
//! | [`week`] | a week of churn, cuts and crash loops, with rules of its own |
//! | [`reconcile`] | measures how two differing replicas converge |
//! | [`work`] | runs independent simulations on all cores |
//! | [`statistics`] | means, errors and quantiles |

pub mod bandwidth;
pub mod check;
pub mod choice;
pub mod clock;
mod control;
pub mod disk;
pub mod fault;
pub mod firewall;
mod host;
pub mod lying;
pub mod network;
pub mod observe;
pub mod owners;
mod queue;
pub mod reconcile;
mod recording;
pub mod region;
pub mod script;
pub mod services;
pub mod setup;
pub mod shortage;
mod signing;
pub mod statistics;
mod stream;
pub mod swarm;
mod tap;
pub mod trace;
pub mod week;
pub mod wire_version;
mod withholding;
pub mod work;
pub mod world;

use tidings_settings::{self as setting, duration};

pub use host::{BytesSent, Traffic};
pub use network::{Conditions, Latency};
pub use observe::Topic;
pub use signing::{authority, trust_for};
pub use tap::Packet;
pub use world::{Record, World, WorldConfig};
