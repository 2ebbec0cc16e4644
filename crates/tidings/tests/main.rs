//! Tests of the library. They are one program, because each further one takes seconds to build.
//! Only `histories/` is a program of its own, because it sets a panic hook.

mod addresses;
mod catalog;
mod catalog_cost;
mod cluster;
mod consensus;
#[cfg(feature = "encryption")]
mod corpus;
mod corrections;
mod creation;
mod cut_off;
mod data_dir;
mod deployments;
mod displaced;
mod dropped_start;
mod edges;
mod events;
mod hosting;
mod isolation;
#[cfg(feature = "encryption")]
mod keys;
mod member_keys;
mod memory;
#[expect(dead_code)] // the tests of the core use the rest
#[path = "../../proto/tests/meter/mod.rs"]
mod meter;
#[cfg(feature = "encryption")]
mod moving;
mod overload;
mod owners;
mod queries;
mod questions;
mod reads;
#[cfg(feature = "encryption")]
mod secure;
mod services;
#[cfg(feature = "encryption")]
mod signatures;
mod sites;
mod spectrum;
mod strong;
mod support;
mod tag_groups;
mod testing;
mod traits;
mod transports;
mod unround;
mod watches;
#[cfg(feature = "encryption")]
mod wrong_keys;
