//! The large records that were used lately, so that they are not decoded for each request.

use std::collections::VecDeque;

use tidings_proto::wire::record::Bytes;

use crate::record::Encoded;

/// By their names on the disk, the latest first. A record is used only if the disk has its bytes,
/// so none can be stale.
#[derive(Default)]
pub(super) struct Decoded(VecDeque<(Bytes, Encoded)>);

impl Decoded {
    pub(super) fn get(&self, name: &[u8], bytes: &Bytes) -> Option<Encoded> {
        let is_it = |(known, it): &&(Bytes, Encoded)| **known == *name && it.bytes() == bytes;
        self.0.iter().find(is_it).map(|(_, record)| record.clone())
    }

    /// Notes what is under a name now.
    pub(super) fn note(&mut self, name: &Bytes, record: Option<&Encoded>) {
        self.0.retain(|(known, _)| known != name);
        let Some(record) = record.filter(|record| record.is_large()) else { return };
        let mut bytes = 0;
        self.0.retain(|(_, earlier)| {
            bytes += earlier.bytes().len();
            bytes <= BYTES_MAX
        });
        self.0.truncate(RECORDS_MAX - 1);
        self.0.push_front((name.clone(), record.clone()));
    }
}

/// Beyond these, the oldest are forgotten. A decoded hash is about five times its encoding.
const RECORDS_MAX: usize = 8;
const BYTES_MAX: usize = 2 << 20;
