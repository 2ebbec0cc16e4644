//! Requests that wait for a change, or follow all changes.

pub(crate) mod blocking;
pub(crate) mod feed;
pub(crate) mod hurried;
pub(crate) mod lines;
pub(crate) mod loops;
pub(crate) mod publication;
