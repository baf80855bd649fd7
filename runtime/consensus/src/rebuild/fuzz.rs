//! Fuzz targets for the database in a backup. All checksums are recomputed, so that the damage reaches SQLite and the
//! code that starts a new timeline.

use std::fs;
use std::rc::Rc;

use common::encryption::object::Sealer;
use common::encryption::{Cipher, DataKey};
use common::ids::ClusterId;
use dbfs_tests::fuzz::{Target, run};
use prost::Message;
use tempfile::TempDir;

use super::staging::{Source, stage};
use crate::backup_file::BackupFile;
use crate::copied::StateCopy;
use crate::fixture::{self, NoTables};
use crate::member::data_dir::DataDir;
use crate::schema::{self, LogId, Membership, Position, Record, Voters};
use crate::settings::Settings;
use crate::sqlite;
use crate::state::Files;
use crate::timeline::Timeline;
use crate::vfs::{PAGE_BYTES, write_checksum};

const GROUP: ClusterId = ClusterId::new([7; 16]);

fn position(term: u64, cluster_time: u64) -> Position {
    let (cluster, applied) = (GROUP.bytes().to_vec().into(), Some(LogId { term, index: 5 }));
    Position { format: schema::STATE_FORMAT, cluster, applied, cluster_time, level: 1, ..Position::default() }
}

fn database(position: &Position) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    let tables = sqlite::open_copy(&directory.path().join("db"), &Cipher::NONE).unwrap();
    let membership = Membership { log_id: None, configs: vec![Voters { nodes: vec![1] }], nodes: vec![1] };
    let record = Record { name: "first".to_owned(), ..Record::default() }.encode_to_vec();
    tables.execute_batch(schema::STATE_TABLES).unwrap();
    let state = [schema::seal(position), schema::seal(&membership)];
    tables.execute("INSERT INTO consensus_state VALUES (1, ?1, ?2)", state).unwrap();
    tables.execute("INSERT INTO consensus_members VALUES (1, x'01', 1, ?1, 0, 0)", [record]).unwrap();
    fs::read(directory.path().join("db")).unwrap()
}

/// A stopped member that receives backups.
struct Member {
    settings: Settings,
    directory: DataDir,
    _root: TempDir,
}

impl Member {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let settings = fixture::settings(&root.path().join("member"));
        Self { directory: DataDir::lock(&settings.directory, None).unwrap(), settings, _root: root }
    }

    /// Reads the database as `dbfs backup restore --kv` does, and then stages a timeline from it. Returns whether both
    /// succeeded.
    fn restore(&self, database: &[u8]) -> bool {
        let (scratch, mut database) = (tempfile::tempdir().unwrap(), database.to_vec());
        for (number, page) in database.chunks_exact_mut(PAGE_BYTES).enumerate() {
            write_checksum(page, (number * PAGE_BYTES) as u64);
        }
        let store = |name: &str, content: &[u8], sealed_with| {
            let (path, created) = (scratch.path().join(name), self.settings.clock.wall());
            fs::write(&path, content).unwrap();
            BackupFile { path, group: GROUP, created, sealed_with }
        };
        let key = DataKey::from_bytes([7; 32]);
        let mut sealer = Sealer::new(&key, "group");
        let sealed = [sealer.push(&database), sealer.finish()].concat();
        let encrypted = store("encrypted", &sealed, Some((key, "group".to_owned())));
        let is_readable = StateCopy::of_backup(&encrypted, &scratch.path().join("copy")).is_ok();

        let staging = self.directory.staging_path();
        let _ = fs::remove_dir_all(&staging);
        let source = Source::Backup { file: store("plain", &database, None), node: None, known: Timeline::FIRST };
        let Ok(staged) = stage::<NoTables>(&self.settings, &self.directory, &source) else { return false };
        let path = Files::open(&staging, &Cipher::NONE, false).unwrap().current();
        let new = StateCopy::open(&path, &scratch.path().join("staged"), &Cipher::NONE).unwrap();
        let first = new.position.applied.unwrap();
        assert!(first.term > staged.last.term && first.index > staged.last.index, "the new timeline is not later");
        assert!(
            i64::try_from(first.term.max(new.position.cluster_time)).is_ok(),
            "the tables cannot hold the position"
        );
        is_readable
    }
}

#[test]
fn mutated_backup_databases_are_refused_or_start_a_later_timeline() {
    let member = Rc::new(Member::new());
    let (example, other) = (position(2, 300), Rc::clone(&member));
    let restore_position = move |bytes: &[u8]| Position::decode(bytes).is_ok_and(|it| other.restore(&database(&it)));
    run(&[
        Target::parser("backup database", [database(&example)], move |bytes| member.restore(bytes)).in_place().slow(),
        Target::parser("position in a backup", [example.encode_to_vec()], restore_position)
            .with(&position(u64::MAX, 300).encode_to_vec())
            .with(&position(2, u64::MAX).encode_to_vec())
            .slow(),
    ]);
}
