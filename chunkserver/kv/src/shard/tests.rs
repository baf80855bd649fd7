//! Applies commands to the tables of one shard, without Raft.

use proto::kv::v1::operation::{Change, Condition};
use proto::kv::v1::scan_request::Position;
use proto::kv::v1::{Batch, Delete, Expire, Operation, Put, Refusal, ScanRequest, Step, Watch, WriteId};
use proto::kv_log::v1::{Command, Reply, Write};
use rusqlite::Connection;

use super::machine::{RETRY_WINDOW_MILLIS, apply};
use super::requests::refusal_of;
use super::tables::{SCHEMA, Totals};
use super::upgrade::{BATCHES, BATCHES_SCHEMA};
use super::{batch, scan};

const WALL_MILLIS: u64 = 1_800_000_000_000;

struct Shard {
    tables: Connection,
    now: u64,
    /// 0 at the first level.
    wall_millis: u64,
    sequence: u64,
    bytes_max: Option<u64>,
}

impl Shard {
    fn new() -> Self {
        let tables = Connection::open_in_memory().unwrap();
        tables.execute_batch(SCHEMA).unwrap();
        consensus::set_level_of_tables(&tables, consensus::FeatureLevel::FIRST).unwrap();
        Self { tables, now: 0, wall_millis: 0, sequence: 0, bytes_max: None }
    }

    fn upgrade(&mut self) {
        self.tables.execute_batch(BATCHES_SCHEMA).unwrap();
        consensus::set_level_of_tables(&self.tables, BATCHES).unwrap();
        self.wall_millis = WALL_MILLIS;
        self.write(&[delete("nothing")]);
    }

    fn command_of(&mut self, batches: Vec<Batch>) -> Command {
        let mut command = self.command(&[]);
        command.write.as_mut().unwrap().batches = batches;
        command
    }

    fn refusals(&mut self, batches: Vec<Batch>) -> Vec<Refusal> {
        let command = self.command_of(batches);
        self.apply(&command).batches.iter().map(|batch| batch.refusal()).collect()
    }

    fn look_up(&self, key: &str) -> proto::kv::v1::OperationResult {
        let time = Totals::read(&self.tables).unwrap().time(self.now, self.wall_millis);
        let (mut replies, _) = batch::run_all(&self.tables, time, &[Batch::of(vec![get(key)])], None).unwrap();
        replies.remove(0).steps.remove(0).results.remove(0)
    }

    fn command(&mut self, operations: &[Operation]) -> Command {
        self.sequence += 1;
        let id = WriteId { session: vec![1; 16].into(), sequence: self.sequence, born_millis: 0 };
        let write =
            Write { operations: operations.to_vec(), id: Some(id), bytes_max: self.bytes_max, ..Write::default() };
        Command {
            write: Some(write),
            names_millis: 0,
            wall_millis: self.wall_millis,
            records_removals: self.wall_millis > 0,
        }
    }

    fn apply(&self, command: &Command) -> Reply {
        apply(&self.tables, self.now, command).unwrap()
    }

    fn write(&mut self, operations: &[Operation]) -> Reply {
        let command = self.command(operations);
        self.apply(&command)
    }

    fn get(&self, key: &str) -> Option<String> {
        let result = self.look_up(key);
        result.existed.then(|| String::from_utf8(result.value.to_vec()).unwrap())
    }

    fn watch_absent(&self, key: &'static str) -> Batch {
        let absent_at = Some(Totals::read(&self.tables).unwrap().version);
        Batch { watches: vec![Watch { key: key.into(), version: 0, absent_at }], ..Batch::default() }
    }

    fn totals(&self) -> (u64, u64) {
        let totals = Totals::read(&self.tables).unwrap();
        (totals.keys, totals.bytes)
    }
}

fn change(key: &str, change: Change) -> Operation {
    Operation { key: key.to_owned().into(), change: Some(change), ..Operation::default() }
}

fn put(key: &str, value: &str) -> Operation {
    change(key, Change::Put(Put { value: value.to_owned().into(), ..Put::default() }))
}

fn get(key: &str) -> Operation {
    Operation { return_value: true, change: None, ..delete(key) }
}

fn delete(key: &str) -> Operation {
    change(key, Change::Delete(Delete {}))
}

fn expire(key: &str, ttl_millis: u64) -> Operation {
    change(key, Change::Expire(Expire { ttl_millis: Some(ttl_millis), ..Expire::default() }))
}

#[test]
fn a_retry_gets_the_first_reply_within_the_window_and_is_refused_after_it() {
    let mut shard = Shard::new();
    let first = shard.command(&[change("n", Change::Increment(1))]);
    let reply = shard.apply(&first);
    assert_eq!(shard.apply(&Command { names_millis: RETRY_WINDOW_MILLIS, ..first.clone() }), reply);
    let second = shard.command(&[change("n", Change::Increment(1))]);
    shard.apply(&second);
    assert_eq!(refusal_of(&shard.apply(&first)), Refusal::Outdated);
    shard.apply(&Command { names_millis: 2 * RETRY_WINDOW_MILLIS, ..Command::default() });
    assert_eq!(shard.tables.query_row("SELECT count(*) FROM sessions", [], |row| row.get::<_, i64>(0)), Ok(0));
    assert_eq!(refusal_of(&shard.apply(&second)), Refusal::Outdated);
    assert_eq!(shard.get("n").unwrap(), "2");
}

#[test]
fn a_batch_with_a_failed_condition_or_operation_changes_nothing() {
    let mut shard = Shard::new();
    let long = "x".repeat(5000);
    shard.write(&[put("a", &long), put("max", &i64::MAX.to_string()), put("padded", "01")]);
    let before = shard.totals();
    let if_value =
        |value: &str| Operation { condition: Some(Condition::IfValue(value.to_owned().into())), ..delete("a") };
    assert!(shard.write(&[put("b", "1"), if_value(&"y".repeat(5000))]).executed.unwrap().condition_failed);
    for (key, refusal) in [("a", Refusal::NotAnInteger), ("padded", Refusal::NotAnInteger), ("max", Refusal::Overflow)]
    {
        assert_eq!(refusal_of(&shard.write(&[put("b", "1"), change(key, Change::Increment(1))])), refusal);
    }
    assert_eq!((shard.get("b"), shard.totals()), (None, before));
    shard.write(&[put("b", "1"), change("b", Change::IncrementFloat(0.5)), if_value(&long)]);
    assert_eq!((shard.get("a"), shard.get("b").unwrap().as_str()), (None, "1.5"));
}

#[test]
fn expired_keys_are_absent_at_once_and_free_their_space_when_removed() {
    let mut shard = Shard::new();
    let long = "x".repeat(5000);
    shard.write(&[put("a", &long), put("n", "5"), put("", "")]);
    shard.write(&[expire("a", 10), expire("n", 10)]);
    shard.now = 9;
    assert_eq!(shard.get("a"), Some(long));
    shard.now = 10;
    shard.write(&[change("n", Change::Increment(1))]);
    assert_eq!((shard.get("a"), shard.totals()), (None, (3, 5003)));
    shard.apply(&Command::default());
    assert_eq!((shard.get("n").unwrap().as_str(), shard.get(""), shard.totals()), ("1", Some(String::new()), (2, 2)));
}

#[test]
fn the_quota_refuses_only_growth() {
    let mut shard = Shard::new();
    shard.write(&[put("a", "123456789"), put("b", "123456789")]);
    shard.bytes_max = Some(5);
    assert_eq!(refusal_of(&shard.write(&[put("c", "")])), Refusal::Quota);
    shard.write(&[put("a", "1")]);
    shard.write(&[delete("b")]);
    shard.write(&[put("c", "12")]);
    assert_eq!(shard.totals(), (2, 5));
    assert_eq!(refusal_of(&shard.write(&[put("c", "123")])), Refusal::Quota);
}

#[test]
fn pages_in_either_order_return_each_live_key_with_the_prefix_once() {
    let mut shard = Shard::new();
    for key in ["p2", "q", "p", "p\0", "o", "p1", "p3"] {
        shard.write(&[put(key, "v")]);
    }
    shard.write(&[expire("p3", 1)]);
    shard.now = 1;
    for (start, expected) in [(None, ["p", "p\0", "p1", "p2"]), (Some(Position::AfterRow(0)), ["p2", "p", "p\0", "p1"])]
    {
        let mut request = ScanRequest { prefix: "p".into(), limit: 1, position: start, ..ScanRequest::default() };
        let mut keys = Vec::new();
        loop {
            let page = scan::page(&shard.tables, shard.now, &request).unwrap();
            keys.extend(page.entries.into_iter().map(|entry| entry.key));
            // Overwriting a key must not change its position in the scan.
            shard.write(&[put("p2", "w")]);
            request.position = match request.position {
                _ if !page.more => break,
                Some(Position::AfterRow(_)) => Some(Position::AfterRow(page.last_row)),
                _ => keys.last().cloned().map(Position::AfterKey),
            };
        }
        assert_eq!(keys, expected);
    }
}

#[test]
fn keys_keep_their_lifetime_in_the_upgrade_and_then_expire_by_the_wall_clock() {
    let mut shard = Shard::new();
    shard.write(&[put("old", "1"), expire("old", 5000), put("far", "1"), expire("far", 900_000)]);
    shard.now = 1000;
    shard.upgrade();
    assert_eq!(shard.look_up("old").deadline_millis, Some(WALL_MILLIS + 4000));
    let deadline_millis = Some(WALL_MILLIS + 9000);
    shard.write(&[change("new", Change::Put(Put { deadline_millis, ..Put::default() }))]);
    // Cluster time stands still in an outage, and jumps after an election.
    for (cluster_millis, passed, expected) in
        [(60_000, 3999, [true, true]), (60_000, 4000, [false, true]), (60_000, 9000, [false, false])]
    {
        (shard.now, shard.wall_millis) = (cluster_millis, WALL_MILLIS + passed);
        assert_eq!(["old", "new"].map(|key| shard.get(key).is_some()), expected);
    }
    shard.write(&[put("a", "")]);
    shard.wall_millis -= 8000;
    assert_eq!(shard.get("new"), None, "a leader with a slower clock has revived the key");
    shard.wall_millis = WALL_MILLIS + 3_600_000;
    shard.write(&[put("a", "")]);
    shard.wall_millis = WALL_MILLIS + 10_000;
    assert!(shard.get("far").is_some(), "the time has not followed a corrected clock");
}

#[test]
fn batches_fail_alone_and_a_condition_cancels_only_its_step() {
    let mut shard = Shard::new();
    shard.write(&[put("a", "x")]);
    shard.upgrade();
    let watches = vec![Watch { key: "a".into(), version: shard.look_up("a").version, absent_at: None }];
    let if_absent = |key| Operation { condition: Some(Condition::IfExists(false)), ..put(key, "nx") };
    let steps = [vec![if_absent("b"), if_absent("a")], vec![change("a", Change::Append("".into())), put("c", "1")]];
    let transaction = Batch { watches, steps: steps.map(|operations| Step { operations }).into(), follows: false };
    let failing = Batch::of(vec![put("d", "1"), change("a", Change::Increment(1))]);
    let too_long = Batch::of(vec![change("a", Change::Append(vec![0; proto::kv::VALUE_BYTES_MAX].into()))]);
    let expected = [Refusal::NotAnInteger, Refusal::None, Refusal::Changed, Refusal::ValueTooLarge];
    assert_eq!(shard.refusals(vec![failing, transaction.clone(), transaction, too_long]), expected);
    assert_eq!(["a", "b", "c", "d"].map(|key| shard.get(key)), [Some("x".into()), None, Some("1".into()), None]);
}

#[test]
fn a_large_read_defers_the_batches_that_follow_it_and_no_others() {
    let mut shard = Shard::new();
    shard.upgrade();
    shard.write(&[put("big", &"x".repeat(300_000))]);
    let follower = Batch { follows: true, ..Batch::of(vec![delete("big")]) };
    let batches = vec![Batch::of(vec![get("big")]), follower, Batch::of(vec![put("other", "1")])];
    assert_eq!(shard.refusals(batches), [Refusal::Deferred, Refusal::Deferred, Refusal::None]);
    assert_eq!(shard.refusals(vec![Batch::of(vec![get("big"), delete("big")])]), [Refusal::None]);
}

#[test]
fn a_retried_script_gets_the_result_of_the_run_that_was_applied() {
    let mut shard = Shard::new();
    shard.upgrade();
    let mut command = shard.command(&[]);
    let mut run = |version, value: &'static str| {
        let write = command.write.as_mut().unwrap();
        write.batches = vec![Batch {
            watches: vec![Watch { key: "k".into(), version, absent_at: None }],
            ..Batch::of(vec![put("k", value)])
        }];
        write.result = Some(proto::kv::v1::RunScriptsReply { replies: vec![value.into()], changed: false });
        shard.apply(&command).result.map(|mut result| result.replies.remove(0))
    };
    assert_eq!([run(7, "lost"), run(0, "first"), run(0, "second")], [None, Some("first".into()), Some("first".into())]);
    assert_eq!(shard.get("k").unwrap(), "first");
}

#[test]
fn watch_notices_a_key_that_was_created_and_is_gone() {
    let mut shard = Shard::new();
    shard.upgrade();
    let put_expired = || change("k", Change::Put(Put { deadline_millis: Some(1), ..Put::default() }));
    let others = (0..500).map(|number| number.to_string()).flat_map(|key| [put(&key, ""), delete(&key)]);
    for (writes, expected) in [
        (vec![vec![put("k", "")], vec![delete("k")]], Refusal::Changed),
        (vec![vec![put("k", ""), delete("k")]], Refusal::Changed),
        (vec![vec![put("k", "")], vec![expire("k", 0)]], Refusal::Changed),
        (vec![vec![put("k", ""), expire("k", 1)]], Refusal::Changed),
        (vec![vec![put("k", ""), expire("k", 1)], vec![put_expired()]], Refusal::Changed),
        (vec![vec![delete("k"), put_expired()]], Refusal::None),
        (vec![others.collect()], Refusal::None),
    ] {
        let before = shard.watch_absent("k");
        for operations in &writes {
            shard.write(operations);
            shard.wall_millis += 1;
        }
        let watches = vec![before, shard.watch_absent("k")];
        assert_eq!(shard.refusals(watches.clone()), [expected, Refusal::None], "{writes:?}");
        let remove_expired = Command { write: None, ..shard.command(&[]) };
        shard.apply(&remove_expired);
        assert_eq!(shard.refusals(watches), [expected, Refusal::None], "{writes:?}");
    }
}

#[test]
fn watch_notices_a_key_that_comes_and_goes_while_a_script_runs() {
    let mut shard = Shard::new();
    shard.upgrade();
    let mut keys = batch::Keys::new(Totals::read(&shard.tables).unwrap().time(0, WALL_MILLIS));
    assert!(keys.check_watches(&shard.tables, &shard.watch_absent("k").watches).unwrap());
    shard.write(&[put("k", ""), delete("k")]);
    assert_eq!(shard.refusals(vec![keys.into_batch()]), [Refusal::Changed]);
}

/// Another replica may have applied the same command with the earlier build (P12).
#[test]
fn command_of_an_earlier_build_records_no_removal() {
    let mut shard = Shard::new();
    shard.upgrade();
    let command = shard.command(&[put("a", ""), delete("a"), put("b", ""), expire("b", 1)]);
    shard.apply(&Command { records_removals: false, ..command });
    shard.apply(&Command { wall_millis: WALL_MILLIS + 1, ..Command::default() });
    assert_eq!(shard.totals(), (0, 0));
    assert!(shard.tables.prepare("SELECT * FROM removals").is_err());
}
