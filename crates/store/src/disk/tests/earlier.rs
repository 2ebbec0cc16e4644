//! Directories that are shared with releases which leave everything to fjall.

use fjall::{Database, Keyspace, PersistMode};

use super::*;

/// Opens the files as those releases do.
pub(super) struct Earlier {
    records: Keyspace,
    database: Database,
}

impl Earlier {
    pub(super) fn open(path: &Path) -> Earlier {
        let database = Database::builder(path.join("records")).worker_threads(1).open().unwrap();
        Earlier { records: database.keyspace(tree::KEYSPACE, tree::options).unwrap(), database }
    }

    pub(super) fn commit(&self, changes: &[(Bytes, Option<Bytes>)]) {
        let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
        for (key, value) in changes {
            match value {
                Some(value) => batch.insert(&self.records, &**key, &**value),
                None => batch.remove(&self.records, &**key),
            }
        }
        batch.commit().unwrap();
    }

    pub(super) fn flush(&self) {
        self.records.rotate_memtable_and_wait().unwrap();
    }

    pub(super) fn contents(&self) -> Model {
        let entries = self.records.range(..[0xFF]).map(|entry| entry.into_inner().unwrap());
        entries.map(|(key, value)| (Bytes::from(&*key), Bytes::from(&*value))).collect()
    }
}

#[test]
fn releases_take_turns_with_one_directory() {
    let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new());
    for round in 0..4 {
        let earlier = Earlier::open(dir.path());
        assert!(earlier.contents() == model);
        earlier.commit(&identity(1));
        for number in 0..6 {
            let changes = batch(round * 100 + number, 100, 104);
            earlier.commit(&changes);
            apply(&mut model, changes);
            if round % 2 == 1 && number != 5 {
                earlier.flush();
            }
        }
        drop(earlier);
        let (mut reader, mut writer) = open(dir.path()).unwrap();
        assert_eq!(damage_of(&mut reader), None);
        assert_holds(&mut reader, &model);
        fill(&mut writer, &mut model, round * 100 + 50..round * 100 + 50 + round * 7);
    }
}

#[test]
fn a_false_sequence_number_in_an_earlier_journal_brings_no_key_back() {
    let dir = tempfile::tempdir().unwrap();
    let (earlier, key) = (Earlier::open(dir.path()), Bytes::from(*b"token"));
    earlier.commit(&[(key.clone(), Some(Bytes::from(*b"secret")))]);
    earlier.commit(&[(key.clone(), None)]);
    drop(earlier);
    let path = dir.path().join("records/0.jnl");
    let mut journal = fs::read(&path).unwrap();
    journal[7] ^= 1;
    fs::write(&path, &journal[..4096]).unwrap();
    let (mut reader, _writer) = open(dir.path()).unwrap();
    assert!(damage_of(&mut reader).unwrap().starts_with("records/0.jnl has a commit out of order"));
    assert_eq!(reader.get(&key).unwrap(), None);
}
