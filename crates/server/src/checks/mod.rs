//! The services that users have registered with this agent. Runs their checks and reports changes of
//! their health to the cluster; the output of checks stays here.

// Definitions, over HTTP and in files.
mod address;
mod definition;
mod files;
mod mesh;
mod ports;
mod probe;
mod unsupported;

// What is registered.
mod aging;
mod certified;
mod held;
mod loading;
mod mirror;
mod moves;
mod namesakes;
mod registrar;
mod room;
mod state;
mod store;
mod views;

// Running checks.
mod attempt;
mod clock;
mod expiry;
pub mod external;
pub mod grpc; // public for its fuzz target
mod http;
mod recent;
mod results;
mod runner;
mod script;

pub use self::state::is_maintenance;
pub use certified::check_services;
pub(crate) use definition::Probe;
pub use definition::{CheckDefinition, Definition, Source};
pub use files::{Defined, examine as examine_files, list as service_files};
pub use files::{read as read_files, reread as reread_files};
pub use held::{Right, TooManyCallers, Unchecked};
pub use mirror::check_files as check_mirror_files;
pub use mirror::trial as mirror_trial; // for its fuzz target
pub use ports::{named_ports, service_port};
pub use registrar::Registrar;
pub use results::Unreported;
pub use room::{Reservation, memory_at_start};
pub use store::Saved;
pub use store::StoredService; // for its fuzz target
pub use store::trials as saved_trials; // for its fuzz target
pub use unsupported::check_namespace;
pub use views::CheckView;

/// Bytes of a check's output that are kept. The rest is cut off.
pub(crate) const OUTPUT_BYTES_MAX: usize = 4096;

/// Cuts a text to what is kept of it.
fn cut(mut text: String) -> String {
    if text.len() > OUTPUT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(OUTPUT_BYTES_MAX));
        text.shrink_to_fit();
    }
    text
}
