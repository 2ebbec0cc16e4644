//! The services that users have registered with this agent. Runs their checks and reports changes of
//! their health to the cluster; the output of checks stays here.

// Definitions, over HTTP and in files.
mod address;
mod definition;
mod document;
mod files;
mod formats;
#[cfg(feature = "hcl")]
mod hcl;
mod mesh;
mod probe;
mod unsupported;

// What is registered.
mod certified;
mod loading;
mod namesakes;
mod registrar;
mod state;
mod store;
mod views;

// Running checks.
mod clock;
mod grpc;
mod http;
mod recent;
mod results;
mod runner;
mod script;

pub(crate) use certified::unlisted;
pub(crate) use definition::{CheckDefinition, Definition, Probe, Source};
pub(crate) use document::Fields;
pub(crate) use files::{
    Defined, examine as examine_files, list as service_files, read as read_files,
};
pub(crate) use formats::read_document;
pub(crate) use registrar::Registrar;
pub(crate) use results::Unreported;
pub(crate) use store::Saved;
pub(crate) use unsupported::check_namespace;
pub(crate) use views::CheckView;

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
