//! Keeps a missing right from looking like an empty cluster.

use std::sync::Once;
use std::sync::atomic::Ordering;

use hyper::StatusCode;
use hyper::header::HeaderMap;
use tidings_server::failure::{Failure, print_error};

use super::{Answer, Client};

/// What a command does if ACLs may hide all that it has asked for.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum IfHidden {
    /// It prints no list.
    GoOn,
    /// It waits for changes, which it may be allowed to see.
    Warn,
    Fail,
}

const HEADERS: [&str; 2] = ["x-consul-results-filtered-by-acls", "x-tidings-needs-token"];

impl Client {
    pub(crate) fn if_hidden(self, if_hidden: IfHidden) -> Client {
        Client { if_hidden, ..self }
    }

    /// Says where the token goes, if that is why a command has failed.
    pub(crate) fn with_advice(&self, failure: Failure) -> Failure {
        let is_denial =
            |text: &str| self.was_denied.load(Ordering::Relaxed) && !text.contains("_TOKEN");
        match failure {
            Failure::Failed(text) | Failure::Refused(_, text) if is_denial(&text) => {
                Failure::Failed(format!("{text}; {}", self.advice()))
            }
            other => other,
        }
    }

    pub(super) fn check_hidden(&self, answer: &Answer) -> Result<(), Failure> {
        let is_empty = answer.status == StatusCode::NOT_FOUND
            || matches!(answer.body.trim_ascii(), b"[]" | b"{}");
        if is_empty && is_filtered(&answer.headers) && self.if_hidden == IfHidden::Fail {
            return Err(Failure::Failed(format!(
                "no results, but ACLs may hide them; {}",
                self.advice()
            )));
        }

        if answer.status.is_success() || is_empty {
            self.warn_if_hidden(&answer.headers);
        }
        Ok(())
    }

    pub(super) fn warn_if_hidden(&self, headers: &HeaderMap) {
        static WARNED: Once = Once::new();
        if is_filtered(headers) && self.if_hidden != IfHidden::GoOn {
            WARNED.call_once(|| {
                print_error(&format!("warning: ACLs may hide results; {}", self.advice()));
            });
        }
    }

    fn advice(&self) -> &'static str {
        match self.token {
            None => "put the secret of a token into TIDINGS_TOKEN",
            Some(_) => "the command has used the secret in TIDINGS_TOKEN",
        }
    }
}

fn is_filtered(headers: &HeaderMap) -> bool {
    HEADERS.iter().any(|name| headers.contains_key(*name))
}
