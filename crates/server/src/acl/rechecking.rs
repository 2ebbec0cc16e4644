//! Gives the log and the store the tokens to send, and the rights of those that other members send.

use std::sync::{Arc, Weak};

use tidings_consensus::Error;
use tidings_consensus::access::{Grant, Item, Resolver, Secret};
use tidings_consensus::cluster::Later;
use tidings_proto::base::searched::ACL_NOT_FOUND;

use super::{Acl, Resource, Rights};
use crate::config::tokens::{Access, Token};

/// The node holds this, so it must not keep the node running.
struct ForLog(Weak<Acl>);

impl Acl {
    /// What the requests for a client carry. `None` if this agent sends no tokens.
    pub fn secret_to_send(&self, presented: Option<&[u8]>) -> Option<Secret> {
        let text = || self.secret_or_default(presented).unwrap_or_default();
        self.node.consensus().access().sends.then(|| Secret { text: text() })
    }

    /// The same for a request of another site: the line `wan`, or else the anonymous token.
    pub fn secret_of_other_sites(&self) -> Option<Secret> {
        let line = self.state().file.as_ref().and_then(|file| file.wan_secret.clone());
        self.secret_to_send(Some(line.as_deref().unwrap_or_default()))
    }

    pub(super) fn begin_rechecks(self: &Arc<Acl>) {
        self.set_own_secret();
        let resolver = &self.node.consensus().access().resolver;
        resolver.get_or_init(|| Box::new(ForLog(Arc::downgrade(self))));
        if let Some(resolvers) = self.node.store().resolvers() {
            let acl = Arc::downgrade(self);
            let resolver: tidings_store::access::Resolver =
                Box::new(move |login| Some(acl.upgrade()?.rights_of_sent(&login.secret)?));
            resolvers.tokens.get_or_init(|| resolver);
        }
    }

    pub(super) fn set_own_secret(&self) {
        let state = self.state();
        let file = state.file.as_ref();
        let text = file.and_then(|it| it.agent_secret.as_ref().or(it.default_secret.as_ref()));
        self.node.consensus().access().set_own(text.cloned().map(|text| Secret { text }));
    }

    /// The line `default` of this agent is for its own clients, so it does not apply.
    fn rights_of_sent(&self, secret: &[u8]) -> Option<Arc<Rights>> {
        let (token, state) = ((!secret.is_empty()).then(|| Token::of(secret)), self.state());
        // With no rights in place of a refusal, a list or a backup would look empty.
        let caller = self.unexpired(state.caller(token))?;
        if caller.file.map_or(!state.has_copy, |line| line == Access::Metrics) {
            return None;
        }
        // Such a token takes and restores backups, and could give itself any other right.
        Some(if caller.rights.manages() { Rights::of_access(Access::Write) } else { caller.rights })
    }
}

impl Resolver for ForLog {
    fn resolve<'a>(&'a self, secret: &'a Secret) -> Later<'a, Result<Arc<dyn Grant>, Error>> {
        Box::pin(async move {
            let stopped = || Error::Blocked { reason: "the voter is stopping".to_owned() };
            let acl = self.0.upgrade().ok_or_else(stopped)?;
            let mut rights = acl.rights_of_sent(&secret.text);
            if rights.is_none() {
                acl.catch_up(|| acl.rights_of_sent(&secret.text).is_some()).await;
                rights = acl.rights_of_sent(&secret.text);
            }
            let (name, has_copy) = (acl.node.name(), acl.state().has_copy);
            match rights {
                Some(rights) => Ok(rights as Arc<dyn Grant>),
                None if has_copy => Err(Error::Forbidden {
                    reason: format!(
                        "{ACL_NOT_FOUND}: the voter {name:?} does not know this token; one from a \
                         file must be in the files of the voters too"
                    ),
                }),
                None => Err(Error::Blocked {
                    reason: format!("the voter {name:?} has no copy of the tokens yet"),
                }),
            }
        })
    }
}

impl Grant for Rights {
    fn may_back_up(&self) -> bool {
        Rights::may_back_up(self)
    }

    fn may_read(&self, item: Item<'_>) -> bool {
        match item {
            Item::Key(key) => Rights::may_read(self, Resource::Key, key),
            Item::Tree(prefix) => self.may_read_tree(Resource::Key, prefix),
            Item::Sessions(node) => Rights::may_read(self, Resource::Session, node),
            Item::AllSessions => self.may_read_tree(Resource::Session, ""),
        }
    }

    fn may_write(&self, item: Item<'_>) -> bool {
        match item {
            Item::Key(key) => Rights::may_write(self, Resource::Key, key),
            Item::Tree(prefix) => self.may_write_tree(Resource::Key, prefix),
            Item::Sessions(node) => Rights::may_write(self, Resource::Session, node),
            Item::AllSessions => self.may_write_tree(Resource::Session, ""),
        }
    }
}

impl tidings_store::access::Grant for Rights {
    fn may_read(&self, key: &[u8]) -> bool {
        Rights::may_read(self, Resource::Store, key)
    }

    fn may_write(&self, key: &[u8]) -> bool {
        Rights::may_write(self, Resource::Store, key)
    }

    fn may_scan(&self) -> bool {
        self.may_read_below(Resource::Store, b"")
    }
}
