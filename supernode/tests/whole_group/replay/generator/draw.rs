//! Draws the values that several commands share. Most refer to existing rows, and some are invalid on purpose.

use std::cell::RefCell;
use std::ops::Range;

use common::random::Random;
use prost::bytes::Bytes;
use proto::audit::v1::Source;
use proto::names_log::v1 as log;
use raft_server::row::{self, FromRow};

use crate::replay::member::Member;

pub const USERS: [&str; 3] = ["root", "ada", "bob"];
const NAMES: [&str; 4] = ["a", "b", "c.txt", "d.txt"];

/// Gives queries the live directories and files with their paths, except for those of [`Draw::extreme_path`].
const PATHS: &str = "
    WITH RECURSIVE tree (directory_id, path) AS (
        SELECT directory_id, '/' || name FROM directories WHERE parent_id = 0 UNION ALL
        SELECT d.directory_id, path || '/' || name FROM tree t JOIN directories d ON parent_id = t.directory_id
        WHERE name NOT GLOB 'z*'),
    live AS (SELECT version_id, path || '/' || name AS path FROM tree JOIN files USING (directory_id))";

pub struct Draw {
    pub member: Member,
    pub now: u64,
    /// The subject of the next command. Successive commands often share it.
    pub path: String,
    pub reserved_uploads: RefCell<Range<u64>>,
    /// Whether buckets may keep versions. Versioning cannot be turned off, and bypasses the trash.
    pub has_versioning: bool,
    random: Random,
    fault_percent: u64,
    has_extreme_paths: bool,
}

impl Draw {
    pub fn new(seed: u64, member: Member) -> Self {
        let random = Random::seeded(seed);
        Self {
            member,
            now: 1000,
            path: "/ada/a".to_owned(),
            reserved_uploads: RefCell::default(),
            fault_percent: [1, 1, 3, 8][random.below(4) as usize],
            has_versioning: random.below(2) == 0,
            has_extreme_paths: random.below(6) == 0,
            random,
        }
    }

    pub fn advance(&mut self) {
        self.now += match self.below(300) {
            0 => 90_000_000,
            1..30 => 1000,
            _ => 0,
        };
        if self.chance(60) {
            self.path = self.path_in(self.any_bucket());
        }
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.random.below(bound)
    }

    pub fn chance(&self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub fn maybe<T>(&self, percent: u64, value: impl FnOnce() -> T) -> Option<T> {
        self.chance(percent).then(value)
    }

    /// Whether to make a value invalid.
    pub fn fault(&self) -> bool {
        self.chance(self.fault_percent)
    }

    pub fn unless_fault<T>(&self, valid: T, invalid: T) -> T {
        if self.fault() { invalid } else { valid }
    }

    pub fn choose<T>(&self, values: impl IntoIterator<Item = T>) -> Option<T> {
        let values = Vec::from_iter(values);
        let index = self.below(values.len() as u64);
        values.into_iter().nth(index as usize)
    }

    pub fn one_of<T>(&self, values: impl IntoIterator<Item = T>) -> T {
        self.choose(values).unwrap()
    }

    pub fn batch<T>(&self, item: impl FnMut() -> T) -> Vec<T> {
        std::iter::repeat_with(item).take(self.one_of([1, 1, 1, 2, 3])).collect()
    }

    /// The tables of later feature levels count as empty.
    pub fn rows<R: FromRow>(&self, query: &str, parameters: impl rusqlite::Params) -> Vec<R> {
        match row::all(&self.member.tables, &format!("{PATHS} {query}"), parameters) {
            Err(error) if error.to_string().contains("no such table") => Vec::new(),
            rows => rows.unwrap(),
        }
    }

    pub fn row<R: FromRow>(&self, query: &str, parameters: impl rusqlite::Params) -> Option<R> {
        self.choose(self.rows(query, parameters))
    }

    /// Usually one of the results of `query`.
    pub fn id(&self, query: &str, parameters: impl rusqlite::Params) -> u64 {
        self.row(query, parameters).filter(|_| !self.fault()).unwrap_or_else(|| self.below(40))
    }

    pub fn any_bucket(&self) -> &'static str {
        let invalid = self.one_of(["none", "store", "ada@s1", "ada@s1", "root", ""]);
        self.unless_fault(self.one_of(["ada", "ada", "ada", "ada", "ada", "ada", "ada", "bob", "bob", "team"]), invalid)
    }

    pub fn bucket(&self) -> &str {
        bucket_of(&self.path)
    }

    pub fn file_in(&self, bucket: &str) -> Option<String> {
        self.row("SELECT path FROM live WHERE path GLOB '/' || ?1 || '/*'", [bucket])
    }

    pub fn directory_in(&self, bucket: &str) -> String {
        let found = self.row("SELECT path FROM tree WHERE path || '/' GLOB '/' || ?1 || '/*'", [bucket]);
        found.filter(|_| self.chance(80)).unwrap_or_else(|| format!("/{bucket}"))
    }

    pub fn child_of(&self, path: &str) -> String {
        format!("{path}/{}", self.one_of(NAMES))
    }

    pub fn path_in(&self, bucket: &str) -> String {
        let directory = self.directory_in(bucket);
        let path = match self.below(20) {
            _ if self.fault() => Some(self.one_of(["/", "/ada/", "/ada//a", "/ada/a/..", "ada"]).to_owned()),
            0..6 => self.file_in(bucket),
            6..8 => Some(directory.clone()),
            8..10 => self.row("SELECT path FROM trash WHERE path GLOB '/' || ?1 || '/*'", [bucket]),
            10 if self.chance(40) => self.file_in(bucket).map(|file| self.child_of(&file)),
            10..13 => Some(self.child_of(&self.child_of(&directory))),
            13 if self.has_extreme_paths && self.chance(40) => Some(self.extreme_path(bucket)),
            _ => None,
        };
        path.unwrap_or_else(|| self.child_of(&directory))
    }

    /// A path just below, at or above the limit on its depth or length.
    fn extreme_path(&self, bucket: &str) -> String {
        let excess = self.below(3) as usize;
        let deep = "/z".repeat(252 + excess);
        let long = format!("/{}", "z".repeat(254)).repeat(16) + "/" + &"z".repeat(8 + excess);
        format!("/{bucket}/a{}", self.one_of([deep, long]))
    }

    /// A second path for a command, usually in the bucket of `path`.
    pub fn path_near(&self, path: &str) -> String {
        let bucket = if self.chance(88) { bucket_of(path) } else { self.any_bucket() };
        let same_name =
            self.maybe(20, || format!("{}/{}", self.directory_in(bucket), path.rsplit('/').next().unwrap()));
        same_name.unwrap_or_else(|| self.path_in(bucket))
    }

    pub fn version_at(&self, path: &str) -> u64 {
        self.id("SELECT version_id FROM live WHERE path = ?1", [path])
    }

    /// The user who owns the bucket of `path`, or else `ada`.
    pub fn owner_of(&self, path: &str) -> u64 {
        let query = "SELECT owner FROM buckets b JOIN users u ON user_id = owner
            WHERE b.name = ?1 AND u.name NOT GLOB 'group:*'";
        self.row(query, [bucket_of(path)]).unwrap_or(2)
    }

    pub fn owner_entries(&self) -> u64 {
        self.id("SELECT entries FROM users WHERE user_id = ?1", [row::sql(self.owner_of(&self.path))])
    }

    /// The owner of `path`, another user, or an access key.
    pub fn caller(&self, path: &str) -> Option<log::Caller> {
        if self.chance(8)
            && let Some((user, login_id)) = self.row("SELECT user_id, key_id FROM access_keys", [])
        {
            return self.login(user).map(|caller| log::Caller { login_id, ..caller });
        }
        self.login(if self.chance(65) { self.owner_of(path) } else { self.one_of([1, 2, 3, 3]) })
    }

    pub fn admin(&self) -> Option<log::Caller> {
        if self.chance(80) { self.login(1) } else { self.caller(&self.path) }
    }

    pub fn login(&self, user_id: u64) -> Option<log::Caller> {
        let token_generation =
            self.row("SELECT token_generation FROM users WHERE user_id = ?1", [row::sql(user_id)])?;
        Some(log::Caller { user_id, token_generation, login_id: self.unless_fault(1, 2) })
    }

    pub fn wall_millis(&self) -> u64 {
        1_700_000_000_000 + self.now
    }

    pub fn span_millis(&self) -> u64 {
        self.one_of([0, 2000, 10_000, 100_000, 100_000, 100_000])
    }

    pub fn source(&self) -> Option<Source> {
        self.maybe(50, || Source { wall_millis: self.wall_millis(), address: "::1".into(), request_id: "r".into() })
    }

    pub fn idempotency_key(&self) -> Bytes {
        u128::from(self.unless_fault(self.below(1 << 16), 0)).to_be_bytes().to_vec().into()
    }

    pub fn key_born_millis(&self) -> u64 {
        self.unless_fault(self.now, self.one_of([0, 0, 1 << 40]))
    }

    pub fn digest(&self) -> Bytes {
        vec![self.one_of([1, 2]); self.unless_fault(32, 3)].into()
    }

    pub fn content(&self) -> Bytes {
        vec![7; self.one_of([0, 10, 10, 100])].into()
    }

    pub fn condition(&self, path: &str) -> Option<log::Condition> {
        self.maybe(25, || log::Condition {
            if_absent: self.chance(40),
            if_version: self.maybe(30, || self.version_at(path)),
            if_present: self.chance(25),
        })
    }

    pub fn metadata(&self) -> Vec<log::Metadata> {
        let entries = [
            ("content-type", self.one_of(["a/b", "c/d"]).to_owned()),
            ("dbfs.executable", self.unless_fault("true", "no").to_owned()),
            ("dbfs.modified-nanos", "5".to_owned()),
            ("mtime", self.one_of(["1", "2"]).to_owned()),
            ("note", "n".repeat(self.one_of([1, 1, 1100]))),
            ("posix.default-acl", "u::rwx,u:7:r--,g::r-x,m::r-x,o::---".to_owned()),
            ("posix.gid", "7".to_owned()),
            ("posix.mode", self.one_of(["600", "755", "2775"]).to_owned()),
            ("posix.type", "symlink".to_owned()),
        ];
        let percent = self.one_of([0, 0, 40]);
        let chosen = entries.into_iter().filter(|_| self.chance(percent));
        chosen.map(|(key, value)| log::Metadata { key: key.to_owned(), value }).collect()
    }
}

pub fn bucket_of(path: &str) -> &str {
    path.split('/').nth(1).unwrap_or_default()
}

pub fn key_of(path: &str) -> &str {
    path.splitn(3, '/').nth(2).unwrap_or_default()
}
