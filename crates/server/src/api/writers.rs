//! Names the member that made a write. A dot has only the writer, which is one process of a member.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};
use tidings::{Members, NodeId};

/// Who made a write.
#[derive(Serialize, Deserialize)]
pub struct Author {
    /// The id of the member; that of the writer if this agent does not know the member.
    pub node: String,
    /// The id under which the write is numbered.
    pub writer: String,
}

/// The identity of a write.
#[derive(Serialize, Deserialize)]
pub struct Dot {
    #[serde(flatten)]
    pub by: Author,
    pub seq: u64,
}

/// Finds the members of writers. It searches once per writer, as a long list has few of them.
pub struct Writers {
    members: Members,
    shows: Box<dyn Fn(&str) -> bool + Send + Sync>,
    /// The id and the name of each writer's member.
    found: HashMap<NodeId, Option<(NodeId, String)>>,
}

impl Writers {
    pub fn new(members: Members) -> Writers {
        Writers { members, shows: Box::new(|_| true), found: HashMap::new() }
    }

    /// Treats the members with other names as unknown.
    pub fn showing(self, shows: impl Fn(&str) -> bool + Send + Sync + 'static) -> Writers {
        Writers { shows: Box::new(shows), ..self }
    }

    pub fn shows(&self, name: &str) -> bool {
        (self.shows)(name)
    }

    /// `None` if this agent no longer knows the member.
    pub fn name(&mut self, writer: NodeId) -> Option<String> {
        self.find(writer).map(|(_, name)| name.clone())
    }

    pub(crate) fn member(&mut self, writer: NodeId) -> NodeId {
        self.find(writer).map_or(writer, |(id, _)| *id)
    }

    pub fn author(&mut self, writer: NodeId) -> Author {
        Author { node: self.member(writer).to_string(), writer: writer.to_string() }
    }

    pub fn dot(&mut self, dot: tidings::kv::Dot) -> Dot {
        Dot { by: self.author(dot.origin), seq: dot.seq }
    }

    fn find(&mut self, writer: NodeId) -> Option<&(NodeId, String)> {
        let dot = tidings::kv::Dot { origin: writer, seq: 0 };
        let search = || self.members.iter().find(|it| dot.is_from(it.id) && (self.shows)(&it.name));
        let known = self.found.entry(writer);
        known.or_insert_with(|| search().map(|member| (member.id, member.name.clone()))).as_ref()
    }
}
