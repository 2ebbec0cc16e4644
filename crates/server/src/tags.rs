//! Combines the tags of the settings with the changes that commands have made, and keeps those
//! changes in the data directory.
//!
//! The later of the two wins: a command's change of a tag holds until the settings change that tag.
//! A start and a reload both decide this in [`Sources::follow`].

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidings::{Node, threads};
use tidings_files::Replacement;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::config::Settings;
use crate::failure::Failure;

const FILE: &str = "tags.json";
const DRAFT: &str = "tags.json.new";
const VERSION: u32 = 1;

type Values = BTreeMap<String, String>;

/// The tags of this agent. One change runs at a time, so the node and the file get the same order.
#[derive(Clone)]
pub struct Tags(Arc<Mutex<State>>);

/// Why a change was not acknowledged.
#[derive(Debug)]
pub enum ChangeError {
    /// Nothing has changed.
    Refused(tidings::Error),
    /// The node has the new tags, but the file does not.
    Unsaved(String),
}

impl Tags {
    /// Changes no file, because another agent may still have the directory.
    pub fn read(settings: &Settings) -> Result<Tags, Failure> {
        let file = settings.data_dir.as_ref().map(|dir| dir.join(FILE));
        let saved = match &file {
            Some(file) => read_file(file)
                .map_err(|error| Failure::Failed(format!("tags: {error}: {}", remedy(file))))?,
            None => Changes::new(),
        };

        let sources = Sources::follow(&settings.tags, &saved);
        Ok(Tags(Arc::new(Mutex::new(State { sources, file, saved: Some(saved) }))))
    }

    /// The tags that the node should have.
    pub async fn current(&self) -> Values {
        self.0.lock().await.sources.current()
    }

    /// Whether these are the tags of the settings that were applied last.
    pub async fn follows(&self, configured: &Values) -> bool {
        self.0.lock().await.sources.configured == *configured
    }

    /// What to do if a node refuses to start with these tags, and the file has a part in them.
    pub async fn remedy(&self) -> Option<String> {
        let state = self.0.lock().await;
        state.file.as_deref().filter(|_| !state.sources.changes.is_empty()).map(remedy)
    }

    /// Applies a command, and returns once the change is on disk.
    pub async fn change(
        &self,
        node: &Node,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<(), ChangeError> {
        let (mut state, node) = (self.lock().await, node.clone());
        // In a task, so that a client that disconnects cannot leave the change half done.
        let changing = tokio::spawn(async move {
            node.set_tags(set.clone(), unset.clone()).await.map_err(ChangeError::Refused)?;

            unset.into_iter().for_each(|key| state.sources.change(key, None));
            set.into_iter().for_each(|(key, value)| state.sources.change(key, Some(value)));
            state.save().await.map_err(ChangeError::Unsaved)
        });
        changing.await.unwrap_or_else(|ended| Err(ChangeError::Unsaved(ended.to_string())))
    }

    /// Applies the tags of new settings. If the node refuses them, nothing changes.
    pub async fn reload(&self, node: &Node, configured: &Values) -> Result<(), tidings::Error> {
        let mut state = self.lock().await;
        let sources = Sources::follow(configured, &state.sources.changes);

        let (old, new) = (state.sources.current(), sources.current());
        let unset = Vec::from_iter(old.into_keys().filter(|key| !new.contains_key(key)));
        node.set_tags(Vec::from_iter(new), unset).await?;

        state.sources = sources;
        drop(state);
        self.forget_replaced().await;
        Ok(())
    }

    /// Removes the changes that the settings have replaced from the file. Otherwise they would
    /// return with the earlier settings. A full disk must stop neither a start nor a reload.
    pub async fn forget_replaced(&self) {
        if let Err(why) = self.lock().await.save().await {
            tracing::warn!("{why}: a restart may bring back earlier tags");
        }
    }

    async fn lock(&self) -> OwnedMutexGuard<State> {
        Arc::clone(&self.0).lock_owned().await
    }
}

struct State {
    sources: Sources,
    /// `None` without a data directory.
    file: Option<PathBuf>,
    /// What the file has; unknown after a failed write.
    saved: Option<Changes>,
}

impl State {
    async fn save(&mut self) -> Result<(), String> {
        let changes = &self.sources.changes;
        let is_saved = self.saved.as_ref() == Some(changes);
        let Some(file) = self.file.clone().filter(|_| !is_saved) else { return Ok(()) };

        self.saved = None;
        let content = Content { version: VERSION, changes: changes.clone() };
        threads::run(move || {
            write_file(&file, &content).map_err(|error| format!("{}: {error}", file.display()))
        })
        .await?;
        self.saved = Some(changes.clone());
        Ok(())
    }
}

/// What the tags are made of.
struct Sources {
    configured: Values,
    changes: Changes,
}

type Changes = BTreeMap<String, Change>;

/// How a command has changed one tag. `None` stands for no tag.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Change {
    value: Option<String>,
    /// What the settings said at that time.
    configured: Option<String>,
}

impl Sources {
    /// Keeps the changes of those tags that are still the same in the settings.
    fn follow(configured: &Values, changes: &Changes) -> Sources {
        let mut changes = changes.clone();
        changes.retain(|key, change| change.configured.as_ref() == configured.get(key));
        Sources { configured: configured.clone(), changes }
    }

    fn change(&mut self, key: String, value: Option<String>) {
        let configured = self.configured.get(&key).cloned();
        // Otherwise the file would grow with each tag that has ever been removed.
        if value == configured {
            self.changes.remove(&key);
        } else {
            self.changes.insert(key, Change { value, configured });
        }
    }

    fn current(&self) -> Values {
        let mut tags = self.configured.clone();
        for (key, change) in &self.changes {
            match &change.value {
                Some(value) => tags.insert(key.clone(), value.clone()),
                None => tags.remove(key),
            };
        }
        tags
    }
}

#[derive(Serialize, Deserialize)]
struct Content {
    version: u32,
    changes: Changes,
}

fn read_file(file: &Path) -> io::Result<Changes> {
    Ok(crate::versioned::read(file, VERSION)?.map_or_default(|content: Content| content.changes))
}

fn write_file(file: &Path, content: &Content) -> io::Result<()> {
    Replacement::begin_as(file, DRAFT)?.finish_with(&serde_json::to_vec(content)?)
}

fn remedy(file: &Path) -> String {
    format!("to start without the changes of `tidings tags`, delete {}", file.display())
}
