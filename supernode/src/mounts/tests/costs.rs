//! Bounds the SQL statements and the written pages of frequent requests, three directories below a bucket.

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, sync_channel};

use common::ids::UploadId;
use rusqlite::trace::{TraceEvent, TraceEventCodes};
use tempfile::TempDir;

use super::*;
use crate::core::fingerprint;
use crate::model::names::walk::Budget;
use crate::model::versions::locate::Reading;
use crate::model::versions::resolve::resolve;
use crate::uploads::apply::open_upload;

const DIRECTORY: &str = "/ada/a/b/c";
const DIRECTORY_NUMBER: u64 = CHOSEN + 1000;

const WAL_HEADER_BYTES: usize = 32;
const WAL_FRAME_BYTES: usize = 24 + 4096;

struct Cost {
    statements: Vec<String>,
    /// The table or index of each written page.
    pages: Vec<String>,
}

impl Cost {
    fn assert_at_most(&self, name: &str, statements_max: usize, pages_max: usize) {
        let Self { statements, pages } = self;
        println!("{name}: {} statements, {} pages {pages:?}", statements.len(), pages.len());
        assert!((1..=statements_max).contains(&statements.len()), "{name}: {statements:#?}");
        assert!(pages.len() <= pages_max, "{name}: {pages:?}");
        assert!(!statements.iter().any(|it| it.contains("RETURNING")), "{name} builds a temporary table");
    }
}

/// A group whose tables are in a file, and report their statements.
struct Meter {
    group: TestGroup,
    statements: Receiver<String>,
    wal: PathBuf,
    _folder: TempDir,
}

impl Meter {
    fn new() -> Self {
        let mut group = TestGroup::new();
        group.make_directory("ada", "/ada/a/b");
        assert_eq!(group.mkdir(SHARED, DIRECTORY, DIRECTORY_NUMBER), "ok");
        assert_eq!(group.mount(SHARED, Step::Begin, "/ada"), "ok");
        group.put_small("ada", &format!("{DIRECTORY}/existing"), b"content");
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("names.db");
        group.tables.execute("VACUUM INTO ?1", [path.to_str()]).unwrap();
        group.tables = Connection::open(path).unwrap();
        group.tables.set_prepared_statement_cache_capacity(1000);
        group.tables.execute_batch("PRAGMA synchronous = OFF; PRAGMA journal_mode = WAL").unwrap();
        let (sender, statements) = sync_channel(100_000);
        let record = move |event: TraceEvent<'_>| {
            // Triggers appear as comments. A member reads the feature level only once per log entry.
            if let TraceEvent::Stmt(_, text) = event
                && !text.starts_with("--")
                && !text.contains("consensus_state")
            {
                sender.try_send(text.to_owned()).unwrap();
            }
        };
        group.tables.trace_v2(TraceEventCodes::SQLITE_TRACE_STMT, Some(record)).unwrap();
        Self { group, statements, wal: folder.path().join("names.db-wal"), _folder: folder }
    }

    fn measure(&mut self, work: impl FnOnce(&mut TestGroup)) -> Cost {
        self.group.tables.execute_batch("PRAGMA wal_checkpoint(TRUNCATE); BEGIN").unwrap();
        self.statements.try_iter().for_each(drop);
        work(&mut self.group);
        let statements = self.statements.try_iter().collect();
        self.group.tables.execute_batch("COMMIT").unwrap();
        let wal = std::fs::read(&self.wal).unwrap();
        let table_of = |frame: &[u8]| {
            let page = u32::from_be_bytes(*frame.first_chunk().unwrap());
            row::first(&self.group.tables, "SELECT name FROM dbstat WHERE pageno = ?1", [page])
                .unwrap()
                .unwrap_or_default()
        };
        let frames = wal.get(WAL_HEADER_BYTES..).unwrap_or_default().chunks(WAL_FRAME_BYTES);
        Cost { statements, pages: frames.map(table_of).collect() }
    }

    /// Applies `actions` under an idempotency key, as a mount sends them.
    fn change(&mut self, actions: Vec<Action>) -> Cost {
        let mut command = self.group.command_in_place(SHARED, actions);
        // SQLite would not write a directory's time if it stayed the same.
        self.group.now += 1;
        for change in &mut command.request.as_mut().unwrap().changes {
            change.time_nanos += self.group.now as i64;
        }
        let body = Command::ChangeFiles(command);
        let key = *fingerprint::of_request(&body).first_chunk().unwrap();
        let command = self.group.keyed("ada", key, body);
        self.measure(|group| {
            let reply = group.apply(command);
            let Some(Reply::FilesChanged(changed)) = &reply.body else { panic!("{reply:?}") };
            assert!(changed.outcomes.iter().all(|outcome| outcome.refusal.is_none()), "{changed:?}");
        })
    }
}

fn place(name: &str) -> Option<Place> {
    Some(Place { directory: DIRECTORY_NUMBER, name: name.into() })
}

fn create(name: &str, number: u64) -> Action {
    let inode = Some(Inode { number, ..Inode::default() });
    put(Target { place: place(name), inode, expected: Some(Default::default()), ..Target::default() }, &[7; 1000])
}

fn remove(name: &str, is_directory: bool) -> Action {
    Action::Remove(wire::Remove { place: place(name), is_directory, ..Default::default() })
}

#[test]
fn changes_of_a_mount_stay_within_their_statements_and_pages() {
    let mut meter = Meter::new();
    let mkdir = wire::MakeDirectory { place: place("d"), number: CHOSEN + 1, metadata: pairs(&[("a", "b")]) };
    let rename = wire::Rename { from: place("f"), to: place("g"), ..Default::default() };
    let link = wire::Link { from: place("g"), number: CHOSEN, to: place("h") };
    for (name, action, statements_max, pages_max) in [
        ("mkdir", Action::MakeDirectory(mkdir), 38, 14),
        ("rmdir", remove("d", true), 61, 20),
        ("create", create("f", CHOSEN), 53, 14),
        ("lock", set_lock(place("f"), CHOSEN, LockMode::Exclusive), 30, 8),
        ("unlock", set_lock(place("f"), CHOSEN, LockMode::None), 13, 8),
        ("rename", Action::Rename(rename), 50, 14),
        ("link", Action::Link(link), 66, 20),
        ("unlink", remove("existing", false), 49, 16),
    ] {
        meter.change(vec![action]).assert_at_most(name, statements_max, pages_max);
    }
    let creations = (1..=64).map(|index| create(&index.to_string(), CHOSEN + index));
    meter.change(creations.collect()).assert_at_most("64 creations", 64 * 19, 38);
    let removals = (1..=64).map(|index: u64| remove(&index.to_string(), false));
    meter.change(removals.collect()).assert_at_most("64 removals", 64 * 20, 20);
}

#[test]
fn uploads_stay_within_their_statements_and_pages() {
    let mut meter = Meter::new();
    let small = meter.group.put_command("ada", &format!("{DIRECTORY}/small"), &[7; 1000]);
    let command =
        log::Command { body: Some(Command::PutFile(small)), source: Some(Default::default()), ..Default::default() };
    meter.measure(|group| assert_eq!(group.apply(command).refusal, None)).assert_at_most("put", 53, 13);
    let upload = meter.group.open_command("ada", &format!("{DIRECTORY}/large"));
    let open = meter.measure(|group| _ = open_upload::precheck(group.context(), &upload).unwrap().unwrap());
    open.assert_at_most("open", 19, 0);
    let opening = meter.group.open_in_memory(upload);
    meter.measure(|group| assert_eq!(group.publish_opening(&opening), "ok")).assert_at_most("publish", 59, 14);
    let mut batch = meter.group.publish_command(UploadId::new(0), 100);
    batch.items.clear();
    for index in 0..16 {
        let upload = meter.group.open_command("ada", &format!("{DIRECTORY}/{index}"));
        let opening = meter.group.open_in_memory(upload);
        let item = meter.group.publish_command(UploadId::new(opening.upload_id), 100).items.remove(0);
        batch.items.push(log::PublishItem { opening: Some(opening), ..item });
    }
    meter.measure(|group| assert_eq!(group.run_publish(batch), "ok")).assert_at_most("16 publications", 16 * 35, 16);
}

#[test]
fn lookups_stay_within_their_statements() {
    let mut meter = Meter::new();
    let ada = meter.group.as_caller("ada");
    for (name, with_content, statements_max) in [("absent", false, 11), ("existing", false, 13), ("existing", true, 18)]
    {
        let request = wire::LookupRequest { place: place(name), with_content, in_place: true, ..Default::default() };
        let cost = meter.measure(|group| {
            assert_eq!(nodes::lookup(&group.tables, ada, &request, group.time()).unwrap().1.is_some(), with_content);
        });
        cost.assert_at_most(name, statements_max, 0);
    }
    let path = format!("{DIRECTORY}/existing").parse().unwrap();
    let cost = meter.measure(|group| drop(resolve(&group.tables, ada, &path, None, Reading::default()).unwrap()));
    cost.assert_at_most("resolve", 13, 0);
}

#[test]
fn listing_needs_no_statement_per_file_and_two_per_chosen_name() {
    let mut meter = Meter::new();
    let ada = meter.group.as_caller("ada");
    let names: Vec<String> = (0..50).map(|index| index.to_string()).collect();
    meter.change(names.iter().zip(CHOSEN..).map(|(name, number)| create(name, number)).collect());
    for names in [Vec::new(), names] {
        let request =
            wire::ReadDirectoryRequest { directory: DIRECTORY_NUMBER, names, in_place: true, ..Default::default() };
        let cost = meter.measure(|group| {
            let reply = nodes::read_directory(&group.tables, ada, &request, 50, Budget::rows(100)).unwrap();
            assert_eq!(reply.nodes.len(), 50);
        });
        cost.assert_at_most("listing", 20 + 2 * request.names.len(), 0);
    }
}
