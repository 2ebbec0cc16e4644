//! Prepared queries: named lookups of a service, which can fail over to other sites.
//!
//! The agent that is asked runs a query by itself, on its catalog and its copies of other sites.
//!
//! | file | job |
//! |---|---|
//! | `definition`, `body` | a query as it is stored, and as clients send it |
//! | `template` | fills in a template for a name |
//! | `table` | finds the query for a name |
//! | `selection`, `order` | the instances that a query wants, and their order |
//! | `running`, `failover` | run a query in this site, and in others |

mod body;
mod definition;
mod failover;
mod order;
mod running;
mod selection;
mod table;
mod template;

use std::sync::Arc;

use parking_lot::Mutex;
use tidings::Node;
use tidings::services::Catalog;

pub use self::body::trial;
pub use self::definition::Definition;
pub use self::running::{Asker, Outcome};
pub use self::table::Table;
use crate::acl::{self, Acl, Resource, Rights};
use crate::config::tokens::Token;
use crate::os;
use crate::verdict::facts;

pub struct Queries {
    node: Node,
    catalog: Arc<Catalog>,
    acl: Option<Arc<Acl>>,
    site: String,
    table: Mutex<Arc<Table>>,
    selections: selection::Selections,
    foreign: failover::ForeignTables,
    /// Two writes at once could both take a name.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
pub enum QueryError {
    Invalid(String),
    NotFound,
    /// It has the right that the caller lacks.
    Denied(&'static str),
    Unavailable(String),
    /// All its instances may be behind a cut, and old ones are of no use to it.
    CutOff,
    Node(tidings::Error),
    /// A site that may have the answer gives none.
    Site(tidings::sites::SiteError),
}

impl Queries {
    pub fn new(node: Node, acl: Option<Arc<Acl>>, site: &str) -> Arc<Queries> {
        Arc::new(Queries {
            catalog: node.catalog(),
            node,
            acl,
            site: site.to_owned(),
            table: Mutex::default(),
            selections: Default::default(),
            foreign: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
        })
    }

    /// The queries of this site. While a caller holds the table, a change has to copy it.
    pub fn table(&self) -> Arc<Table> {
        let mut table = self.table.lock();
        let stored = Arc::clone(&self.catalog.queries().borrow());
        if table.index != stored.index {
            Arc::make_mut(&mut table).follow(&stored);
        }
        Arc::clone(&table)
    }

    pub fn facts(&self) -> facts::Queries {
        let table = self.table();
        let lost = table.all().filter(|query| self.has_lost_token(query));
        facts::Queries {
            duplicates: table.duplicates(),
            unreadable: table.unreadable.iter().cloned().collect(),
            without_token: lost.map(|query| query.name.clone()).collect(),
        }
    }

    /// Replaces the query with this ID, or creates one. Returns the ID.
    pub async fn save(
        &self,
        id: Option<&str>,
        mut new: Definition,
        rights: &Rights,
    ) -> Result<String, QueryError> {
        may_write(rights, Some(&new))?;
        new.token = self.accessor_of(&new.token).await?;
        let _turn = self.writing.lock().await;
        let (table, now_ms) = (self.table(), os::unix_ms());
        if let Some(id) = id {
            let old = table.get(id).ok_or(QueryError::NotFound)?;
            may_write(rights, Some(old))?;
            (new.id, new.create_index) = (old.id.clone(), old.create_index);
            new.modify_index = now_ms.max(old.modify_index.saturating_add(1));
        } else if new.id.is_empty() {
            new.id = acl::new_id().map_err(|error| QueryError::Unavailable(error.to_string()))?;
            (new.create_index, new.modify_index) = (now_ms, now_ms);
        } else {
            return Err(QueryError::Invalid("ID: expected none in a new query".to_owned()));
        }
        let value = table.admit(&new).and_then(|()| new.encode()).map_err(QueryError::Invalid)?;
        drop(table);
        self.put(&new.id, Some(value)).await.map(|()| new.id)
    }

    /// This also deletes a query that this agent cannot read.
    pub async fn delete(&self, id: &str, rights: &Rights) -> Result<(), QueryError> {
        let _turn = self.writing.lock().await;
        let known = self.table().get(id).cloned();
        if known.is_none() && !self.table().unreadable.contains(id) {
            return Err(QueryError::NotFound);
        }
        may_write(rights, known.as_deref())?;
        self.put(known.as_ref().map_or(id, |query| &query.id), None).await
    }

    async fn put(&self, id: &str, value: Option<Vec<u8>>) -> Result<(), QueryError> {
        self.node.services().external().put_query(id, value).await.map_err(QueryError::Node)
    }

    fn acl(&self) -> Option<&Acl> {
        self.acl.as_deref().filter(|acl| acl.is_on())
    }

    fn has_lost_token(&self, Definition { token, .. }: &Definition) -> bool {
        let acl = self.acl().filter(|_| !token.is_empty());
        acl.is_some_and(|acl| acl.rights_of_accessor(token, &self.site).is_none())
    }

    /// A secret is never stored. Without ACLs there are no rights to lend.
    async fn accessor_of(&self, secret: &str) -> Result<String, QueryError> {
        let Some(acl) = self.acl().filter(|_| !secret.is_empty()) else {
            return Ok(String::new());
        };
        let known = acl.resolve_or_sync(Some(Token::of(secret.as_bytes()))).await;
        let expected = "Token: expected the secret of a token that `tidings acl token list` shows";
        let accessor = known.filter(|it| it.file.is_none()).map(|it| it.accessor.to_string());
        accessor.ok_or_else(|| QueryError::Invalid(expected.to_owned()))
    }
}

/// A query that is unreadable may have any name.
fn may_write(rights: &Rights, query: Option<&Definition>) -> Result<(), QueryError> {
    let is_allowed = match query {
        // A name matches in any case, so `DB` must not pass a rule that denies `db`.
        Some(Definition { name, .. }) => {
            [name, &name.to_lowercase()].iter().all(|it| rights.may_write(Resource::Query, it))
        }
        None => rights.may_write_tree(Resource::Query, ""),
    };
    is_allowed.then_some(()).ok_or(QueryError::Denied("query write"))
}
