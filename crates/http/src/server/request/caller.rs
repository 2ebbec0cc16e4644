//! Who has sent a request, and what that caller may see and change.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use tidings::services::PackedInstance;
use tidings_proto::base::policy::{DEFAULT_KEYSPACE, EXTERNALS, is_reserved};
use tidings_server::acl::{self, Resource, Rights};
use tidings_server::config::tokens::{Access, Token};

use crate::server::caches::indexes::Accepts;
use crate::server::caches::keys::Scope;
use crate::server::{ApiError, App};

/// The clones within one request share their state.
#[derive(Clone)]
pub(crate) struct Caller(Arc<Identity>);

/// A token as a request has presented it.
#[derive(Clone)]
pub(crate) struct Secret {
    text: Vec<u8>,
    pub(crate) hash: Token,
}

struct Identity {
    rights: Arc<Rights>,
    secret: Option<Secret>,
    known: Option<acl::Caller>,
    origin: Origin,
    accepts: Accepts,
    is_filtered: AtomicBool,
}

#[derive(Clone, Copy, PartialEq)]
enum Origin {
    /// It needs no token.
    Trusted,
    Client,
    /// Another member has passed its request on.
    Member,
    /// A client whose rights are not known yet, because this agent has not joined.
    Unchecked,
}

impl Secret {
    pub(crate) fn new(text: Vec<u8>) -> Secret {
        Secret { hash: Token::of(&text), text }
    }
}

impl FromRequestParts<Arc<App>> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Caller, ApiError> {
        // The pipeline saves the allocation where nobody needs a token.
        let implied = || app.acl().is_none().then(Caller::trusted);
        parts.extensions.get().cloned().or_else(implied).ok_or_else(ApiError::denied)
    }
}

impl Caller {
    /// Without `known`, it has no rights.
    pub(crate) fn new(secret: Option<Secret>, known: Option<acl::Caller>) -> Caller {
        let rights = known.as_ref().map_or_else(Rights::none, |it| Arc::clone(&it.rights));
        Caller(Arc::new(Identity {
            rights,
            secret,
            known,
            origin: Origin::Client,
            accepts: Accepts::Any,
            is_filtered: false.into(),
        }))
    }

    /// The agent itself, or a client of an agent without tokens.
    pub(crate) fn trusted() -> Caller {
        static TRUSTED: LazyLock<Arc<Identity>> = LazyLock::new(|| {
            let (rights, is_filtered) = (Rights::of_access(Access::Write), false.into());
            Arc::new(Identity {
                rights,
                secret: None,
                known: None,
                origin: Origin::Trusted,
                accepts: Accepts::Any,
                is_filtered,
            })
        });
        Caller(Arc::clone(&TRUSTED))
    }

    /// A gateway of another site. It has no token.
    pub(crate) fn of_site(gateway: &str, rights: Arc<Rights>) -> Caller {
        let accessor = format!("{SITE_ACCESSOR}{gateway}").into();
        Caller::new(None, Some(acl::Caller { rights, accessor, file: None, expires_ms: None }))
    }

    /// A client of another member, whose secret this agent has resolved.
    pub(crate) fn passed_on(known: acl::Caller) -> Caller {
        Caller(Arc::new(Identity {
            rights: Arc::clone(&known.rights),
            secret: None,
            known: Some(known),
            origin: Origin::Member,
            accepts: Accepts::Any,
            is_filtered: false.into(),
        }))
    }

    /// The same caller, whose `presented` secret the cluster's policy has yet to judge.
    pub(crate) fn unchecked(&self, presented: Option<Secret>) -> Caller {
        Caller(Arc::new(Identity {
            rights: Arc::clone(&self.0.rights),
            secret: self.0.secret.clone().or(presented),
            known: self.0.known.clone(),
            origin: Origin::Unchecked,
            accepts: self.0.accepts,
            is_filtered: false.into(),
        }))
    }

    pub(crate) fn is_unchecked(&self) -> bool {
        self.0.origin == Origin::Unchecked
    }

    pub(crate) fn accepting(&self, accepts: Accepts) -> Caller {
        Caller(Arc::new(Identity {
            rights: Arc::clone(&self.0.rights),
            secret: self.0.secret.clone(),
            known: self.0.known.clone(),
            origin: self.0.origin,
            accepts,
            is_filtered: self.is_filtered().into(),
        }))
    }

    pub(crate) fn accepts(&self) -> Accepts {
        self.0.accepts
    }

    pub(crate) fn is_other_site(&self) -> bool {
        self.known().is_some_and(|known| known.accessor.starts_with(SITE_ACCESSOR))
    }

    /// The same caller with the rights that its token has in another site now.
    pub(crate) fn in_site(&self, app: &App, site: &str) -> Result<Caller, ApiError> {
        let Some(acl) = app.acl().filter(|_| !self.is_trusted()) else {
            return Ok(self.clone());
        };
        // It has no secret here, and would get the rights of this agent's line `default`.
        if self.0.origin == Origin::Member {
            return Err(ApiError::denied_because("an administrator writes only in its own site"));
        }

        let known = acl.resolve_in(self.token(), site).ok_or_else(ApiError::unknown_token)?;
        Ok(self.now_known_as(Some(known)))
    }

    /// The same secret after it was resolved again.
    pub(crate) fn now_known_as(&self, known: Option<acl::Caller>) -> Caller {
        Caller::new(self.0.secret.clone(), known)
    }

    pub(crate) fn rights(&self) -> &Arc<Rights> {
        &self.0.rights
    }

    pub(crate) fn known(&self) -> Option<&acl::Caller> {
        self.0.known.as_ref()
    }

    /// What its line in the file of tokens allows.
    pub(crate) fn line(&self) -> Option<Access> {
        self.known()?.file
    }

    pub(crate) fn secret(&self) -> Option<&[u8]> {
        self.0.secret.as_ref().map(|it| &it.text[..])
    }

    pub(crate) fn token(&self) -> Option<Token> {
        self.0.secret.as_ref().map(|it| it.hash)
    }

    /// Whether the request itself has a valid token.
    pub(crate) fn has_token(&self) -> bool {
        self.0.secret.is_some()
            && self.known().is_some_and(|known| *known.accessor != *acl::ANONYMOUS)
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.0.origin == Origin::Trusted
    }

    pub(crate) fn is_unknown(&self) -> bool {
        self.0.known.is_none() && !self.is_trusted() && !self.is_unchecked()
    }

    /// Whether something was left out of its answer.
    pub(crate) fn is_filtered(&self) -> bool {
        self.0.is_filtered.load(Ordering::Relaxed)
    }

    /// Returns `is_visible`, and remembers if it is false.
    pub(crate) fn noting(&self, is_visible: bool) -> bool {
        if !is_visible && !self.is_trusted() {
            self.0.is_filtered.store(true, Ordering::Relaxed);
        }
        is_visible
    }

    /// A refusal does not have the name, which the caller may not know.
    pub(crate) fn read(&self, resource: Resource, name: impl AsRef<[u8]>) -> Result<(), ApiError> {
        ApiError::unless(self.rights().may_read(resource, name), format_args!("{resource} read"))
    }

    pub(crate) fn write(&self, resource: Resource, name: impl AsRef<[u8]>) -> Result<(), ApiError> {
        ApiError::unless(self.rights().may_write(resource, name), format_args!("{resource} write"))
    }

    /// For the items of a list. Ask before a search, or the header tells if hidden ones match.
    pub(crate) fn sees(&self, resource: Resource, name: impl AsRef<[u8]>) -> bool {
        self.noting(self.rights().may_read(resource, name))
    }

    pub(crate) fn sees_all(&self, resource: Resource) -> bool {
        self.rights().may_read_tree(resource, "")
    }

    /// A size would show when keys are written that the caller may not read.
    pub(crate) fn sees_size_of(&self, keyspace: &str) -> bool {
        self.sees_keyspace(keyspace)
            && (keyspace != DEFAULT_KEYSPACE || self.sees_all(Resource::Key))
    }

    pub(crate) fn sees_catalog(&self) -> bool {
        self.sees_all(Resource::Node) && self.sees_all(Resource::Service)
    }

    /// Lookups find a service in any case, so the name in the request does not decide this.
    pub(crate) fn sees_instance(&self, instance: &PackedInstance) -> bool {
        self.sees(Resource::Service, instance.service.name())
            && self.sees(Resource::Node, &instance.host.name)
    }

    /// Whether it may read the keys of this keyspace. Those of `kv` have rules of their own.
    pub(crate) fn sees_keyspace(&self, keyspace: &str) -> bool {
        let is_granted = || self.rights().may_read(Resource::Keyspace, keyspace);
        match keyspace {
            DEFAULT_KEYSPACE => true,
            acl::KEYSPACE => false,
            // These keys describe nodes, services and prepared queries.
            EXTERNALS => is_granted() && self.sees_catalog() && self.sees_all(Resource::Query),
            _ if is_reserved(keyspace) => is_granted() && self.sees_catalog(),
            _ => is_granted(),
        }
    }

    pub(crate) fn sees_key(&self, keyspace: &str, key: &[u8]) -> bool {
        self.noting(self.sees_whole(Scope { keyspace, key, is_prefix: false }))
    }

    pub(crate) fn sees_whole(&self, scope: Scope<'_>) -> bool {
        match (scope.keyspace, scope.is_prefix) {
            (DEFAULT_KEYSPACE, false) => self.rights().may_read(Resource::Key, scope.key),
            (DEFAULT_KEYSPACE, true) => self.rights().may_read_tree(Resource::Key, scope.key),
            (other, _) => self.sees_keyspace(other),
        }
    }

    /// Whether it may read no key of this prefix, whichever keys there are.
    pub(crate) fn is_blind_to(&self, scope: Scope<'_>) -> bool {
        let is_filtered = scope.is_prefix && scope.keyspace == DEFAULT_KEYSPACE;
        is_filtered && !self.noting(self.rights().may_read_below(Resource::Key, scope.key))
    }

    /// A prefix in `kv` always passes, and its keys must be filtered.
    pub(crate) fn read_keys(&self, scope: Scope<'_>) -> Result<(), ApiError> {
        match scope.keyspace {
            DEFAULT_KEYSPACE if scope.is_prefix => Ok(()),
            DEFAULT_KEYSPACE => self.read(Resource::Key, scope.key),
            acl::KEYSPACE => Err(ApiError::denied_because(ONLY_ACL_ROUTES)),
            other => {
                self.read(Resource::Keyspace, other)?;
                ApiError::unless(
                    self.sees_keyspace(other),
                    "read on all nodes, services and queries",
                )
            }
        }
    }

    pub(crate) fn write_keys(&self, scope: Scope<'_>) -> Result<(), ApiError> {
        let all = |resource, prefix: &[u8]| self.rights().may_write_tree(resource, prefix);
        match scope.keyspace {
            DEFAULT_KEYSPACE if scope.is_prefix => {
                ApiError::unless(all(Resource::Key, scope.key), "key write on the whole prefix")
            }
            DEFAULT_KEYSPACE => self.write(Resource::Key, scope.key),
            acl::KEYSPACE => Err(ApiError::denied_because(ONLY_ACL_ROUTES)),
            EXTERNALS => {
                self.write(Resource::Keyspace, EXTERNALS)?;
                let described = [Resource::Node, Resource::Service, Resource::Query];
                let is_met = described.into_iter().all(|it| all(it, b""));
                ApiError::unless(is_met, "write on all nodes, services and queries")
            }
            other => self.write(Resource::Keyspace, other),
        }
    }
}

/// No accessor of a token has a colon.
const SITE_ACCESSOR: &str = "site:";
const ONLY_ACL_ROUTES: &str = "only /v1/acl reaches the keyspace .acl";
