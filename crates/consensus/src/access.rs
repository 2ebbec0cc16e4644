//! The token that a node sends with its requests, and what a voter needs in order to check it.

use std::fmt;
use std::sync::{Arc, Mutex, OnceLock};

use tidings_proto::wire::record::record;

use crate::Error;
use crate::cluster::Later;
use crate::machine::locked;
use crate::model::Bytes;

tokio::task_local! {
    static CLIENT: Option<Secret>;
}

/// The secret of a token. The empty one stands for the anonymous token.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret {
    pub text: Bytes,
}

/// Only the settings of this node decide what it does, so no other member can turn its checks off.
#[derive(Default)]
pub struct Access {
    pub sends: bool,
    /// Whether a member needs a token, unless its role lets it back up the log anyway.
    pub requires: bool,
    /// Until this is set, no token counts.
    pub resolver: OnceLock<Box<dyn Resolver>>,
    own: Mutex<Option<Secret>>,
}

pub trait Resolver: Send + Sync {
    fn resolve<'a>(&'a self, secret: &'a Secret) -> Later<'a, Result<Arc<dyn Grant>, Error>>;
}

/// The rights of a token.
pub trait Grant: Send + Sync {
    fn may_read(&self, item: Item<'_>) -> bool;
    fn may_write(&self, item: Item<'_>) -> bool;
    fn may_back_up(&self) -> bool;
}

#[derive(Clone, Copy)]
pub enum Item<'a> {
    Key(&'a [u8]),
    /// Every key with this prefix.
    Tree(&'a [u8]),
    /// The sessions of the node with this name.
    Sessions(&'a str),
    AllSessions,
}

impl Access {
    /// Sets the token for the requests that have no client.
    pub fn set_own(&self, secret: Option<Secret>) {
        *locked(&self.own) = secret;
    }

    /// What a request of the present task has to carry.
    pub fn secret(&self) -> Option<Secret> {
        self.sends.then(|| client().or_else(|| locked(&self.own).clone())).flatten()
    }
}

/// The requests of `work` carry this token. Tasks that it spawns do not inherit it.
pub fn for_client<F: Future>(secret: Option<Secret>, work: F) -> impl Future<Output = F::Output> {
    CLIENT.scope(secret, work)
}

/// The token of the enclosing [`for_client`].
pub fn client() -> Option<Secret> {
    CLIENT.try_with(Option::clone).ok().flatten()
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

record!(Secret { text });
