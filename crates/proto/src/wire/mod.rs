//! The wire format: a codec with bounds, packets with a checksum, and the registry of frame kinds.
//!
//! This layer knows only kind, length and bytes of a frame. Each message is defined in the module
//! that owns its meaning.

pub mod batch;
pub mod codec;
pub mod compression;
pub mod frame;
pub mod packet;
pub mod pieces;
pub mod record;
