//! A single-member names group without a log, for tests. Applies commands in sequence to in-memory tables.

use std::cell::Cell;

use common::ids::{UploadId, UserId, VersionId};
use common::lifecycle::Session;
use common::time::ClusterTime;
use consensus::{FeatureLevel, RebuildContext, Timeline, level_of_tables};
use proto::access::v1::GrantKind;
use proto::audit::v1::Record;
use proto::buckets::v1::BucketConfig;
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;
use rusqlite::Connection;
use rusqlite::types::Value;

use super::apply::apply;
use crate::core::fingerprint;
use crate::core::key_id::AccessKeyId;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::{ApplyContext, decode_refusal};
use crate::model::audit::audit_log;
use crate::model::backups::recovery;
use crate::model::buckets::bucket::{self, Bucket};
use crate::model::error::{ApplyError, split_refusal};
use crate::model::names::entry::{self, Entry};
use crate::model::upgrade::migrations;
use crate::model::uploads::session;
use crate::model::versions::locate::Reading;
use crate::model::versions::resolve::{Resolved, resolve};
use crate::model::{counter, levels};

/// The trash retention in tests.
pub(crate) const KEEP_MILLIS: u64 = 10_000;
/// The dedupe window of the tests.
pub(crate) const WINDOW_MILLIS: u64 = 100_000;
/// The cluster that [`TestGroup::new`] registers.
pub(crate) const ALPHA: [u8; 16] = [0xa1; 16];

/// A configuration of a bucket that omits all other settings.
macro_rules! only {
    ($($setting:ident: $value:expr),*) => {
        proto::buckets::v1::BucketConfig { $($setting: Some($value.into()),)* ..Default::default() }
    };
}
pub(crate) use only;

pub(crate) struct TestGroup {
    pub(crate) tables: Connection,
    pub(crate) now: u64,
    keys: Cell<u64>,
}

impl TestGroup {
    /// Creates a group with an administrator `root`, users `ada` and `bob`, and the cluster `alpha`.
    pub(crate) fn new() -> Self {
        Self::at_level(levels::LATEST)
    }

    pub(crate) fn at_level(level: FeatureLevel) -> Self {
        let tables = consensus::open_in_memory().unwrap();
        migrations::create_at(&tables, level).unwrap();
        let mut bench = Self { tables, now: 1_000, keys: Cell::new(0) };
        bench.run(Command::CreateUser(user_command("root", true, true, None))).unwrap();
        let root = bench.caller("root");
        for name in ["ada", "bob"] {
            bench.run(Command::CreateUser(user_command(name, false, false, Some(root)))).unwrap();
        }
        bench.register("alpha", ALPHA).unwrap();
        bench
    }

    pub(crate) fn migrate(&mut self, to: FeatureLevel) {
        migrations::raise_level(&self.tables, level_of_tables(&self.tables).unwrap(), to).unwrap();
    }

    pub(crate) fn time(&self) -> ClusterTime {
        ClusterTime::from_millis(self.now)
    }

    pub(crate) fn context(&self) -> ApplyContext<'_> {
        ApplyContext::new(&self.tables, self.time(), u64::MAX)
    }

    fn next_key(&self) -> u64 {
        self.keys.set(self.keys.get() + 1);
        self.keys.get()
    }

    pub(crate) fn apply(&mut self, command: log::Command) -> log::Reply {
        let proposed_nanos = Some(proto::mounts::nanos(self.now));
        apply(self.context(), log::Command { proposed_nanos, ..command }).unwrap()
    }

    pub(crate) fn run(&mut self, body: Command) -> Result<Reply, Refusal> {
        let reply = self.apply(log::Command { body: Some(body), ..log::Command::default() });
        match reply.refusal {
            Some(refusal) => Err(decode_refusal(refusal)),
            None => Ok(reply.body.unwrap()),
        }
    }

    /// The code of the refusal, or `ok`.
    pub(crate) fn code(&mut self, body: Command) -> String {
        self.run(body).map_or_else(|refusal| refusal.code().to_owned(), |_| "ok".to_owned())
    }

    /// `body` as a request of `user`, under an idempotency key that is created now.
    pub(crate) fn keyed(&self, user: &str, key: [u8; 16], body: Command) -> log::Command {
        let dedupe = log::Dedupe {
            user_id: self.caller(user).user_id,
            key: key.to_vec().into(),
            key_born_millis: self.now,
            command_digest: fingerprint::of_request(&body),
            ..log::Dedupe::default()
        };
        log::Command { dedupe: Some(dedupe), body: Some(body), ..log::Command::default() }
    }

    /// Like [`TestGroup::code`], with a limit on the files and directories of each user.
    pub(crate) fn code_within(&mut self, entries_max: u64, body: Command) -> String {
        let command = log::Command { body: Some(body), entries_per_user_max: Some(entries_max), ..Default::default() };
        self.apply(command).refusal.map_or_else(|| "ok".to_owned(), |refusal| refusal.code)
    }

    /// Runs a command that replies with the amount of its work.
    pub(crate) fn work(&mut self, body: Command) -> log::Worked {
        match self.run(body) {
            Ok(Reply::Worked(worked)) => worked,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn user(&self, name: &str) -> user::User {
        user::by_name(&self.tables, name).unwrap().unwrap()
    }

    /// `name` is a user, or the result of [`TestGroup::create_key`].
    pub(crate) fn caller(&self, name: &str) -> log::Caller {
        let (name, login_id) = name.split_once(':').map_or((name, 1), |(name, login)| (name, login.parse().unwrap()));
        let user = self.user(name);
        log::Caller { user_id: user.id.get(), token_generation: user.token_generation, login_id }
    }

    pub(crate) fn as_caller(&self, name: &str) -> Caller {
        let claim = self.caller(name);
        let user = user::by_id(&self.tables, UserId::new(claim.user_id)).unwrap().unwrap();
        user.caller(&self.tables, claim.login_id).unwrap()
    }

    pub(crate) fn change(&mut self, user: &str, change: Change) -> String {
        let command = log::ChangeAccess { caller: Some(self.caller(user)), wall_millis: 7, change: Some(change) };
        self.code(Command::ChangeAccess(command))
    }

    /// Replaces the rights of `grantee`, which is a group if it begins with `@`, and everyone if it is `*`.
    pub(crate) fn grant(&mut self, user: &str, path: &str, grantee: &str, rights: Rights) -> String {
        self.change_grant(user, path, grantee, GrantKind::Unspecified, rights)
    }

    /// Replaces the rights of `grantee` in the grants of one kind.
    pub(crate) fn change_grant(
        &mut self,
        user: &str,
        path: &str,
        grantee: &str,
        kind: GrantKind,
        rights: Rights,
    ) -> String {
        let change = log::ChangeGrant {
            path: path.into(),
            grantee: grantee.trim_start_matches(['@', '*']).into(),
            to_group: grantee.starts_with('@'),
            add: rights.bits(),
            remove: Rights::ALL.bits(),
            to_everyone: grantee == "*",
            kind: kind.into(),
        };
        self.change(user, Change::Grant(change))
    }

    pub(crate) fn set_member(&mut self, group: &str, user: &str, is_member: bool) -> String {
        let (add, remove) = (Vec::from_iter(is_member.then(|| user.to_owned())), vec![user.to_owned()]);
        self.change("root", Change::Members(log::ChangeMembers { group: group.to_owned(), add, remove }))
    }

    pub(crate) fn set_enabled(&mut self, caller: &str, user: &str, enabled: bool) -> String {
        let user_id = self.user(user).id.get();
        self.code(Command::SetUserEnabled(log::SetUserEnabled { caller: Some(self.caller(caller)), user_id, enabled }))
    }

    pub(crate) fn set_role(&mut self, caller: &str, user: &str, admin: bool) -> String {
        let user_id = self.user(user).id.get();
        self.code(Command::SetRole(log::SetRole { caller: Some(self.caller(caller)), user_id, admin }))
    }

    /// Sets the quota of `ada`, as an administrator.
    pub(crate) fn set_quota(&mut self, bytes: u64) -> String {
        let caller = Some(self.caller("root"));
        let user_id = self.user("ada").id.get();
        self.code(Command::SetQuota(log::SetQuota { caller, user_id, quota_bytes: Some(bytes) }))
    }

    /// Creates a key that lasts [`WINDOW_MILLIS`]. Returns a name that stands for the key, or the code of the refusal.
    pub(crate) fn create_key(&mut self, user: &str, path: &str, rights: Rights) -> Result<String, String> {
        let key_id = AccessKeyId::from_random(self.next_key()).login();
        let key = log::CreateKey {
            user: String::new(),
            path: path.to_owned(),
            rights: rights.bits(),
            lifetime_millis: Some(WINDOW_MILLIS),
            key_id,
            secret: vec![7; 32].into(),
            ..log::CreateKey::default()
        };
        let code = self.change(user, Change::CreateKey(key));
        if code == "ok" { Ok(format!("{user}:{key_id}")) } else { Err(code) }
    }

    /// Changes the settings of an existing bucket.
    pub(crate) fn configure_bucket(&mut self, user: &str, name: &str, config: BucketConfig) -> String {
        let caller = Some(self.caller(user));
        let command = log::ConfigureBucket { caller, name: name.into(), config: Some(config), ..Default::default() };
        self.code(Command::ConfigureBucket(command))
    }

    /// Changes the settings of the bucket `ada`, as an administrator.
    pub(crate) fn set_bucket(&mut self, config: BucketConfig) {
        ok(self.configure_bucket("root", "ada", config));
    }

    /// Creates a bucket of `ada` with the settings `config`.
    pub(crate) fn create_configured(&mut self, name: &str, config: BucketConfig) -> String {
        let caller = Some(self.caller("ada"));
        let command = log::ConfigureBucket { caller, name: name.into(), config: Some(config), ..Default::default() };
        self.code(Command::ConfigureBucket(log::ConfigureBucket { create: true, ..command }))
    }

    pub(crate) fn create_bucket(&mut self, user: &str, name: &str) -> String {
        self.change(user, Change::CreateBucket(log::CreateBucket { name: name.into(), ..Default::default() }))
    }

    /// Stores a file inline. Returns `ok`, or the code of the refusal.
    pub(crate) fn try_put(&mut self, user: &str, path: &str, size: usize) -> String {
        self.code(Command::PutFile(self.put_command(user, path, &vec![1; size])))
    }

    pub(crate) fn register(&mut self, name: &str, id: [u8; 16]) -> Result<Reply, Refusal> {
        self.run(register_command(name, id))
    }

    pub(crate) fn retire(&mut self, user: &str, cluster: &str) -> String {
        self.code(Command::RetireCluster(log::RetireCluster { caller: Some(self.caller(user)), name: cluster.into() }))
    }

    /// Begins the moves of inline files to the cluster `alpha`.
    pub(crate) fn begin_moves(&mut self, kept_bytes_max: u64, lease_millis: u64) -> Vec<log::Move> {
        let command = log::BeginMoves { cluster_id: ALPHA.to_vec().into(), kept_bytes_max, lease_millis };
        let Ok(Reply::Moves(begun)) = self.run(Command::BeginMoves(command)) else { panic!("refused") };
        begun.moves
    }

    /// Changes the tables as the restore of a backup does.
    pub(crate) fn restore_backup(&self, timeline: u64) {
        let at = RebuildContext { timeline: Timeline::new(timeline), now: self.time(), from_backup: true };
        recovery::start_timeline(&self.tables, &at).unwrap();
    }

    /// Builds the `Forget` command for `uploads`, using the current time and a dedupe window of [`WINDOW_MILLIS`].
    pub(crate) fn forget_command(&self, uploads: &[u64], closed_up_to: u64, keys_limit: u32) -> Command {
        Command::Forget(log::Forget {
            keys_refused_before_millis: self.now.saturating_sub(WINDOW_MILLIS),
            upload_ids: uploads.to_vec(),
            keys_limit,
            closed_up_to,
        })
    }

    pub(crate) fn open_command(&self, user: &str, path: &str) -> log::OpenUpload {
        log::OpenUpload {
            caller: Some(self.caller(user)),
            idempotency_key: u128::from(self.next_key()).to_be_bytes().to_vec().into(),
            key_born_millis: self.now,
            path: path.to_owned(),
            size_hint: Some(100),
            condition: None,
            metadata: Vec::new(),
            cluster_id: ALPHA.to_vec().into(),
            open_per_user_max: 100,
            command_digest: path.as_bytes().to_vec().into(),
            failed_per_user_max: Some(10_000),
            source: None,
            write: None,
        }
    }

    pub(crate) fn open_with(&mut self, opening: log::OpenUpload) -> Result<UploadId, Refusal> {
        match self.run(Command::OpenUpload(opening))? {
            Reply::Upload(upload) => Ok(UploadId::new(upload.upload_id)),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn open(&mut self, user: &str, path: &str) -> UploadId {
        self.open_with(self.open_command(user, path)).unwrap()
    }

    /// Opens an upload. Returns `ok`, or the code of the refusal.
    pub(crate) fn try_open(&mut self, user: &str, path: &str) -> String {
        self.code(Command::OpenUpload(self.open_command(user, path)))
    }

    pub(crate) fn publish_command(&self, id: UploadId, size: u64) -> log::Publish {
        log::Publish {
            cluster_id: ALPHA.to_vec().into(),
            generation: 1,
            items: vec![log::PublishItem {
                upload_id: id.get(),
                size,
                digest: vec![id.get() as u8; 32].into(),
                modified_wall_millis: self.now,
                opening: None,
                replica: None,
                kept: None,
            }],
            outcomes_recorded: Vec::new(),
            trash_keep_millis: KEEP_MILLIS,
        }
    }

    /// The command that stores `content` inline at `path`.
    pub(crate) fn put_command(&self, user: &str, path: &str, content: &[u8]) -> log::PutFile {
        let upload = log::OpenUpload { cluster_id: Vec::new().into(), ..self.open_command(user, path) };
        log::PutFile {
            upload: Some(upload),
            content: content.to_vec().into(),
            digest: blake3::hash(content).as_bytes().to_vec().into(),
            modified_wall_millis: self.now,
            trash_keep_millis: KEEP_MILLIS,
            copies: 2,
            inline_bytes_max: 1 << 30,
        }
    }

    /// Stores a small file inline.
    pub(crate) fn put_small(&mut self, user: &str, path: &str, content: &[u8]) -> VersionId {
        match self.run(Command::PutFile(self.put_command(user, path, content))).unwrap() {
            Reply::Upload(upload) => UploadId::new(upload.upload_id).version(),
            other => panic!("{other:?}"),
        }
    }

    /// A session that exists only in its leader's memory.
    pub(crate) fn open_in_memory(&mut self, upload: log::OpenUpload) -> log::Opening {
        let command = log::ReserveUploads { count: 1, closed_up_to: 0 };
        match self.run(Command::ReserveUploads(command)) {
            Ok(Reply::Reserved(reserved)) => {
                log::Opening { upload_id: reserved.first, upload: Some(upload), generation: 1 }
            }
            other => panic!("{other:?}"),
        }
    }

    /// Like [`TestGroup::publish`], but for a command that carries `opening`.
    pub(crate) fn publish_opening(&mut self, opening: &log::Opening) -> String {
        let mut command = self.publish_command(UploadId::new(opening.upload_id), 100);
        command.items[0].opening = Some(opening.clone());
        self.run_publish(command)
    }

    /// Returns `ok`, or the code of the refusal.
    pub(crate) fn publish(&mut self, id: UploadId, size: u64) -> String {
        self.run_publish(self.publish_command(id, size))
    }

    /// Returns `ok`, or the code of the refusal of the first item.
    pub(crate) fn run_publish(&mut self, command: log::Publish) -> String {
        match self.run(Command::Publish(command)) {
            Ok(Reply::Outcomes(all)) if all.outcomes[0].published => "ok".to_owned(),
            Ok(Reply::Outcomes(all)) => all.outcomes[0].refused_code.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Uploads and publishes a file of 100 bytes.
    pub(crate) fn put(&mut self, user: &str, path: &str) -> VersionId {
        let id = self.open(user, path);
        assert_eq!(self.publish(id, 100), "ok", "{path}");
        id.version()
    }

    pub(crate) fn abort(&mut self, user: &str, id: UploadId) -> Result<Session, Refusal> {
        let command = log::AbortUpload { caller: Some(self.caller(user)), upload_id: id.get(), opening: None };
        match self.run(Command::AbortUpload(command))? {
            Reply::Upload(upload) => Ok(Session::from_code(upload.state as u8).unwrap()),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn state(&self, id: UploadId) -> Session {
        session::by_id(&self.tables, id).unwrap().unwrap().state
    }

    pub(crate) fn directory_command(&self, user: &str, path: &str) -> log::MakeDirectory {
        let caller = Some(self.caller(user));
        log::MakeDirectory { caller, path: path.to_owned(), wall_millis: self.now, ..Default::default() }
    }

    pub(crate) fn make_directory(&mut self, user: &str, path: &str) -> String {
        self.code(Command::MakeDirectory(self.directory_command(user, path)))
    }

    /// Creates a directory of `ada` with `metadata`, or replaces the metadata of an existing one.
    pub(crate) fn write_directory(&mut self, path: &str, wall_millis: u64, metadata: &[(&str, &str)]) {
        let metadata = to_metadata(metadata);
        let command = log::MakeDirectory { wall_millis, metadata, ..self.directory_command("ada", path) };
        ok(self.code(Command::MakeDirectory(command)));
    }

    pub(crate) fn rename(&mut self, user: &str, from: &str, to: &str, replace: bool) -> String {
        let command = log::Rename {
            caller: Some(self.caller(user)),
            from: from.to_owned(),
            to: to.to_owned(),
            replace,
            trash_keep_millis: KEEP_MILLIS,
            wall_millis: self.now,
        };
        self.code(Command::Rename(command))
    }

    pub(crate) fn delete_command(&self, user: &str, path: &str) -> log::Delete {
        let caller = Some(self.caller(user));
        log::Delete { caller, path: path.to_owned(), trash_keep_millis: KEEP_MILLIS, ..Default::default() }
    }

    pub(crate) fn delete(&mut self, user: &str, path: &str, recursive: bool) -> String {
        self.code(Command::Delete(log::Delete { recursive, ..self.delete_command(user, path) }))
    }

    /// Deletes a file of `ada`, which stays in the trash for `trash_keep_millis`.
    pub(crate) fn delete_keeping(&mut self, path: &str, trash_keep_millis: u64) {
        ok(self.code(Command::Delete(log::Delete { trash_keep_millis, ..self.delete_command("ada", path) })));
    }

    pub(crate) fn restore_command(&self, user: &str, trash_id: u64, part: &str, to: &str) -> Command {
        let caller = Some(self.caller(user));
        Command::RestoreTrash(log::RestoreTrash { caller, trash_id, part: part.into(), to: to.into(), wall_millis: 1 })
    }

    pub(crate) fn restore(&mut self, user: &str, trash_id: u64, part: &str, to: &str) -> String {
        self.code(self.restore_command(user, trash_id, part, to))
    }

    /// Releases everything that is due, in steps of `limit`. Returns (versions released, commands).
    pub(crate) fn expire(&mut self, limit: u32) -> (u64, u32) {
        let (mut released, mut commands) = (0, 0);
        loop {
            let worked = self.work(Command::ExpireTrash(log::ExpireTrash { limit, ..Default::default() }));
            released += worked.count;
            commands += 1;
            if !worked.more {
                return (released, commands);
            }
        }
    }

    pub(crate) fn bucket(&self, name: &str) -> Bucket {
        bucket::by_name(&self.tables, name).unwrap().unwrap()
    }

    /// The entry at `path`, as `ada` sees it.
    pub(crate) fn stat(&self, path: &str) -> Result<Entry, ApplyError> {
        entry::stat(&self.tables, self.as_caller("ada"), &path.parse().unwrap())
    }

    pub(crate) fn resolve(&self, user: &str, path: &str, id: Option<VersionId>) -> Result<Resolved, ApplyError> {
        resolve(&self.tables, self.as_caller(user), &path.parse().unwrap(), id, Reading::default())
    }

    /// The id of the latest trash item.
    pub(crate) fn newest_trash(&self) -> u64 {
        counter::TRASH.get(&self.tables).unwrap()
    }

    /// The records of the audit log, oldest first.
    pub(crate) fn audit(&self) -> impl Iterator<Item = Record> {
        audit_log::after(&self.tables, 0, 10_000).unwrap().map(Result::unwrap)
    }

    /// Every row of every table, including the audit log.
    pub(crate) fn dump(&self) -> Vec<(String, Vec<Value>)> {
        let mut tables = self.tables.prepare("SELECT name FROM sqlite_schema WHERE type = 'table'").unwrap();
        let mut all = Vec::new();
        for table in tables.query_map([], |row| row.get::<_, String>(0)).unwrap().map(Result::unwrap) {
            let mut query = self.tables.prepare(&format!("SELECT * FROM {table}")).unwrap();
            let columns = query.column_count();
            let rows = query.query_map([], |row| (0..columns).map(|column| row.get(column)).collect()).unwrap();
            all.extend(rows.map(|row| (table.clone(), row.unwrap())));
        }
        all
    }

    pub(crate) fn count(&self, table: &str) -> i64 {
        self.number(&format!("SELECT count(*) FROM {table}"))
    }

    pub(super) fn number(&self, query: &str) -> i64 {
        self.tables.prepare_cached(query).unwrap().query_row([], |row| row.get(0)).unwrap()
    }
}

pub(crate) fn user_command(name: &str, admin: bool, bootstrap: bool, caller: Option<log::Caller>) -> log::CreateUser {
    log::CreateUser {
        caller,
        name: name.to_owned(),
        password_hash: "hash".to_owned(),
        admin,
        quota_bytes: None,
        wall_millis: 7,
        bootstrap,
    }
}

pub(crate) fn register_command(name: &str, id: [u8; 16]) -> Command {
    let cluster_id = id.to_vec().into();
    Command::RegisterCluster(log::RegisterCluster {
        cluster_id,
        name: name.into(),
        generation: 1,
        ..Default::default()
    })
}

pub(crate) fn to_metadata(pairs: &[(&str, &str)]) -> Vec<log::Metadata> {
    pairs.iter().map(|&(key, value)| log::Metadata { key: key.into(), value: value.into() }).collect()
}

/// The refusal of a query that must not succeed.
#[track_caller]
pub(crate) fn refusal<T: std::fmt::Debug>(result: Result<T, ApplyError>) -> Refusal {
    split_refusal(result).unwrap().unwrap_err()
}

#[track_caller]
pub(crate) fn ok(code: impl AsRef<str>) {
    assert_eq!(code.as_ref(), "ok");
}
