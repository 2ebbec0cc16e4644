//! The list of the library's fuzz targets. What each one checks is beside its parser.

use crate::queries::trials as queries;
use crate::questions::trials as questions;
#[cfg(feature = "store")]
use crate::relay::trials as relay;
use crate::session::trials as session;
use crate::signatures::trials as authority;
#[cfg(feature = "sites")]
use crate::sites::trials as sites;
use crate::transport::lasting::trials as lasting;
use crate::transport::secure::{specimens, trials as secure};

/// A fuzz target. `run` panics if the input violates an invariant.
#[derive(Debug)]
pub struct Target {
    pub name: &'static str,
    pub run: fn(&[u8]),
    /// Valid inputs, to be mutated.
    pub samples: fn() -> Vec<Vec<u8>>,
}

pub const TARGETS: [Target;
    9 + cfg!(feature = "sites") as usize + cfg!(feature = "store") as usize] = [
    Target { name: "keyring", run: secure::keyring, samples: secure::keyrings },
    Target {
        name: "encrypted_packet",
        run: secure::encrypted_packet,
        samples: secure::encrypted_packets,
    },
    Target { name: "handshake", run: secure::handshake, samples: secure::handshakes },
    Target { name: "credentials", run: specimens::credentials, samples: specimens::samples },
    Target { name: "lasting_stream", run: lasting::stream, samples: lasting::samples },
    Target { name: "query_message", run: queries::message, samples: queries::samples },
    Target { name: "question_note", run: questions::note, samples: questions::samples },
    Target { name: "last_writes", run: session::answer, samples: session::samples },
    #[cfg(feature = "store")]
    Target { name: "relay_message", run: relay::message, samples: relay::samples },
    #[cfg(feature = "sites")]
    Target { name: "site_message", run: sites::message, samples: sites::samples },
    Target {
        name: "authority_files",
        run: authority::authority_files,
        samples: authority::samples,
    },
];

/// Runs the target of this name.
pub fn run(name: &str, data: &[u8]) {
    let target = TARGETS.iter().find(|t| t.name == name);
    (target.expect("the name of a target").run)(data);
}
