//! Only the manifest matters: a build that names this crate too gets the features of `make test`.
//!
//! Cargo compiles a dependency again for each set of features, and with it all that uses it.
