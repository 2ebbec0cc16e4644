//! Tests the reuse of searches, the merging of sources, and previews.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::merged;
use super::walk::{Asked, Row, Searches, Source, Stretch, preview, walk};

/// Examines one key in each step.
#[derive(Default)]
struct Slow {
    keys: BTreeSet<Arc<[u8]>>,
    steps: usize,
    steps_max: Option<usize>,
}

impl Slow {
    fn with(keys: impl IntoIterator<Item = String>) -> Slow {
        Slow {
            keys: keys.into_iter().map(|key| key.as_bytes().into()).collect(),
            ..Slow::default()
        }
    }

    fn search(&mut self, search: &str, searches: &Searches) -> Stretch {
        let (keyspace, search) = (String::new(), search.to_owned());
        let asked = Asked { keyspace, prefix: [].into(), from: [].into(), search, limit: 10 };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(walk(self, &asked, searches)).unwrap()
    }

    fn stretch<'a>(&self, keys: impl Iterator<Item = &'a Arc<[u8]>>) -> Stretch {
        let row = |key| Row { key, bytes: Some(0), preview: None, kind: None };
        let rows = keys.cloned().map(row).collect();
        Stretch { rows, next: None, version: self.keys.len() as u64 }
    }
}

impl Source for Slow {
    const NAME: &'static str = "slow";
    type Error = !;

    async fn step(&mut self, it: &Asked, from: &Arc<[u8]>, _: usize) -> Result<Stretch, !> {
        self.steps += 1;
        let mut rest = self.keys.iter().filter(|key| *key >= from);
        let found = rest.next().filter(|key| key.ends_with(it.search.as_bytes()));
        Ok(Stretch { next: rest.next().cloned(), ..self.stretch(found.into_iter()) })
    }

    async fn fetch(&mut self, _: &Asked, keys: &[Arc<[u8]>]) -> Result<Stretch, !> {
        Ok(self.stretch(keys.iter().filter(|key| self.keys.contains(*key))))
    }

    fn may_go_on(&self) -> bool {
        self.steps_max != Some(self.steps)
    }
}

fn names(rows: &[Row]) -> Vec<&str> {
    rows.iter().map(|row| str::from_utf8(&row.key).unwrap()).collect()
}

#[test]
fn a_long_search_is_not_repeated_and_shows_no_deleted_key() {
    let (mut source, searches) = (Slow::with((100..400).map(|n| n.to_string())), Searches::new());
    assert_eq!(names(&source.search("07", &searches).rows), ["107", "207", "307"]);
    source.keys.remove(&b"207"[..]);
    assert_eq!(names(&source.search("07", &searches).rows), ["107", "307"]);
    assert_eq!(source.steps, 300);
}

#[test]
fn a_page_ends_where_the_slower_source_has_stopped() {
    let keys = |names: &str| Slow::with(names.split(' ').map(str::to_owned));
    let mut late = Slow { steps_max: Some(2), ..keys("ax c ex") };
    let both = [&mut late, &mut keys("bx dx fx")].map(|it| it.search("x", &Searches::new()));
    let (rows, next) = merged(both.into(), 10);
    assert_eq!((names(&rows), next.as_deref()), (vec!["ax", "bx", "dx"], Some(&b"ex"[..])));
}

#[test]
fn only_text_has_a_preview() {
    assert_eq!(preview(b"a\n\t<b>").as_deref(), Some("a\n\t<b>"));
    assert_eq!(preview(b"").as_deref(), Some(""));
    for letter in ["a", "é", "€", "🦀"] {
        assert_eq!(preview(letter.repeat(500).as_bytes()), Some(letter.repeat(80)));
    }
    assert_eq!([preview(b"a\xff"), preview(b"a\0"), preview(b"\xe2\x82")], [None, None, None]);
}
