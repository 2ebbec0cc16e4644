//! How an authority makes and revokes issuers.
//!
//! No name is ever both within the scope of an issuer and that of a host with roles. So an enrolled
//! host cannot take such a name, even after the cluster has forgotten its holder.

use std::path::Path;
use std::time::Duration;

use tidings_proto::trust::Signer;
use tidings_proto::trust::delegation::{
    Delegation, ISSUER_BYTES_MAX, REVOKED_ISSUER, Scope, is_host_name,
};

use super::authority::random_seed;
use super::editing::{Editor, Reserve};
use super::files::{self, expected, line, unwritable};
use super::succession::{RevokedNames, carry_over};
use super::{Authority, FileError, Terms};

/// What an issuer may sign. By default its certificates last for seven days, and have no service.
/// They never have a role.
#[derive(Clone, Debug)]
#[must_use]
pub struct IssuerTerms(Scope);

/// What an authority has allowed an issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IssuerStatus {
    /// Its name.
    pub name: String,
    /// The id that its certificates have in place of that of an authority.
    pub id: String,
    /// The id of its authority.
    pub authority: String,
    /// The names of the nodes for which it may sign.
    pub names: Vec<String>,
    /// The exceptions among these.
    pub except: Vec<String>,
    /// The services that it may allow.
    pub services: Vec<String>,
    /// How long its certificates last.
    pub lifetime: Duration,
    /// Whether it is revoked, with all that it has signed.
    pub is_revoked: bool,
}

impl IssuerTerms {
    /// For the issuer with this name.
    pub fn new(name: impl Into<String>) -> IssuerTerms {
        IssuerTerms(Scope { issuer: name.into(), lifetime_ms: 7 * 86_400_000, ..Scope::default() })
    }

    /// It may sign for these nodes. A name that ends with `*` stands for all that begin like it.
    pub fn names(mut self, pattern: impl Into<String>) -> IssuerTerms {
        self.0.names.push(pattern.into());
        self
    }

    /// It may not sign for these nodes, although [`IssuerTerms::names`] covers them.
    pub fn except(mut self, pattern: impl Into<String>) -> IssuerTerms {
        self.0.except.push(pattern.into());
        self
    }

    /// It may allow this service; see [`Terms::service`].
    pub fn service(mut self, name: impl Into<String>) -> IssuerTerms {
        self.0.services.push(name.into());
        self
    }

    /// Its certificates expire after this time. The issuer itself does not expire.
    pub fn lifetime(mut self, lifetime: Duration) -> IssuerTerms {
        self.0.lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        self
    }

    fn check(&self) -> Result<(), String> {
        const PLAIN: &str = "letters, digits, `-`, `_` and `.`";
        let Scope { issuer, names, except, services, lifetime_ms } = &self.0;
        if !is_host_name(issuer) || issuer.len() > ISSUER_BYTES_MAX {
            return Err(format!("a name of up to {ISSUER_BYTES_MAX} {PLAIN}, not {issuer:?}"));
        }
        if names.is_empty() {
            return Err("the names for which the issuer may sign, such as `web-*`".to_owned());
        }
        let is_valid = |pattern: &&String| match pattern.strip_suffix('*') {
            Some(prefix) => is_host_name(&format!("{prefix}1")),
            None => is_host_name(pattern),
        };
        if let Some(pattern) = names.iter().chain(except).find(|it| !is_valid(it)) {
            return Err(format!("names of {PLAIN}, with `*` only at the end, not {pattern:?}"));
        }
        let terms = Terms::new(issuer).lifetime(Duration::from_millis(*lifetime_ms));
        services.iter().fold(terms, Terms::service).check()
    }
}

impl IssuerStatus {
    /// Whether the name of a node is within its limits.
    pub fn covers(&self, name: &str) -> bool {
        Scope { names: self.names.clone(), except: self.except.clone(), ..Scope::default() }
            .covers(name)
    }

    pub(super) fn of(delegation: &Delegation, is_revoked: bool) -> IssuerStatus {
        let Scope { issuer: name, names, except, services, lifetime_ms } = delegation.scope.clone();
        let (id, authority) = (delegation.id.to_string(), delegation.authority.to_string());
        let lifetime = Duration::from_millis(lifetime_ms);
        IssuerStatus { name, id, authority, names, except, services, lifetime, is_revoked }
    }
}

impl Authority {
    /// Writes the key of a new issuer, with which agents enrol hosts, and adds its limits to the file
    /// of authorities. They take effect in the whole cluster once any member has read that file.
    ///
    /// # Errors
    ///
    /// Fails if the limits cover a name that has roles. It also fails if it cannot know all such
    /// names, because its list is incomplete or there is another authority.
    pub fn delegate(
        &self,
        terms: &IssuerTerms,
        key_file: &Path,
    ) -> Result<IssuerStatus, FileError> {
        if !self.list.read()?.is_complete || !self.others()?.is_empty() {
            let what = "a complete list and no second authority: see for yourself that the issuer \
                        covers no host with roles, and add --force";
            return Err(expected(&self.list.path, what));
        }
        self.delegate_unlisted(terms, key_file)
    }

    /// The same, but the caller has made sure that the limits cover no host with roles which the
    /// list of this authority lacks. The names within the limits that another authority in the file
    /// has revoked stay revoked for issuers, also after that authority is retired.
    pub fn delegate_unlisted(
        &self,
        terms: &IssuerTerms,
        key_file: &Path,
    ) -> Result<IssuerStatus, FileError> {
        self.make_issuer(terms, key_file, RevokedNames::CarryOver)
    }

    pub(super) fn make_issuer(
        &self,
        terms: &IssuerTerms,
        key_file: &Path,
        revoked: RevokedNames,
    ) -> Result<IssuerStatus, FileError> {
        terms.check().map_err(|what| expected(key_file, what))?;
        let (scope, name, file) = (&terms.0, &terms.0.issuer, &self.authorities);
        if self.has_issuer(name)? {
            return Err(expected(file, format!("a name that no issuer has had, not {name:?}")));
        }
        if key_file.try_exists().map_err(unwritable(key_file))? {
            return Err(expected(
                key_file,
                "a file that does not exist yet: a key is never replaced",
            ));
        }
        for (host, _) in self.issued()?.certificates {
            if !host.roles.is_empty() && scope.covers(&host.name) {
                let what = format!("names without {:?}, which has roles: add --except", host.name);
                return Err(expected(key_file, what));
            }
        }
        if revoked == RevokedNames::CarryOver {
            carry_over(self, &|host| scope.covers(host))?;
        }

        let seed = random_seed().map_err(unwritable(key_file))?;
        let key = files::signing_key(key_file, &seed)?.public_key();
        let delegation = Delegation::issue(&self.key, key, scope)
            .map_err(|e| expected(key_file, format!("fewer or shorter patterns: {e}")))?;
        let head = format!("# The key of the issuer {name:?}.\n");
        files::create_secret(key_file, &[&head, &line(files::ISSUER_KEY, &*seed, "")])
            .map_err(unwritable(key_file))?;
        let listed = line(files::ISSUER, delegation.bytes(), name);
        let append = |()| Editor::open(file)?.add(&listed, Reserve::Use);
        if let Err(error) = self.list.add(&listed).and_then(append) {
            std::fs::remove_file(key_file).map_err(unwritable(key_file))?;
            return Err(error);
        }
        Ok(IssuerStatus::of(&delegation, false))
    }

    /// The issuers of all authorities in the file. This includes its own whose line was deleted
    /// there, because members still know them.
    pub fn issuers(&self) -> Result<Vec<IssuerStatus>, FileError> {
        let listed = self.listed()?;
        let mut all = listed.trusted_delegations();
        all.extend(self.list.read()?.delegations);
        all.sort_by(|a, b| (&a.scope.issuer, a.bytes()).cmp(&(&b.scope.issuer, b.bytes())));
        all.dedup();
        let is_revoked = |issuer: &Delegation| {
            listed.revocations.iter().any(|it| {
                it.authority == issuer.authority
                    && it.name == issuer.revoked_as
                    && listed.has_signed(it)
            })
        };
        Ok(all.iter().map(|it| IssuerStatus::of(it, is_revoked(it))).collect())
    }

    /// Revokes an issuer of this authority for good, and with it all that it has signed.
    pub fn revoke_issuer(&self, name: &str) -> Result<(), FileError> {
        if !self.has_issuer(name)? {
            let what = format!("the name of an issuer of this authority, not {name:?}");
            return Err(expected(&self.authorities, what));
        }
        self.revoke_once(&format!("{REVOKED_ISSUER}{name}"), 0)
    }

    /// Fails if an issuer could give this name to another host.
    pub(super) fn check_beyond_issuers(&self, name: &str) -> Result<(), FileError> {
        let covering = self.issuers()?.into_iter().find(|it| !it.is_revoked && it.covers(name));
        let Some(IssuerStatus { name: issuer, .. }) = covering else { return Ok(()) };
        let why = format!("the issuer {issuer:?} can give {name:?} to any host that enrols");
        Err(expected(&self.authorities, format!("another name for a host with roles: {why}")))
    }

    fn has_issuer(&self, name: &str) -> Result<bool, FileError> {
        Ok(self.issuers()?.iter().any(|it| it.name == name && it.authority == self.id()))
    }
}
