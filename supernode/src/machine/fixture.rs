//! A single-member names group without a log, for tests. Applies commands in sequence to in-memory tables.

use std::collections::BTreeMap;

use common::ids::{UploadId, UserId, VersionId};
use common::lifecycle::Session;
use common::time::ClusterTime;
use consensus::{FeatureLevel, level_of_tables};
use proto::names_log::v1 as log;
use proto::names_log::v1::change_access::Change;
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::reply::Body as Reply;
use proto::rights::Rights;
use rusqlite::Connection;
use rusqlite::types::Value;

use super::apply::apply;
use crate::core::key_id::AccessKeyId;
use crate::core::permission::Caller;
use crate::core::refusal::Refusal;
use crate::model::access::user;
use crate::model::apply_context::{ApplyContext, decode_refusal};
use crate::model::levels;
use crate::model::upgrade::{migrations, old_levels};
use crate::model::uploads::session;

/// The trash retention in tests.
pub(crate) const KEEP_MILLIS: u64 = 10_000;
/// The dedupe window of the tests.
pub(crate) const WINDOW_MILLIS: u64 = 100_000;
/// The cluster that [`TestGroup::new`] registers.
pub(crate) const ALPHA: [u8; 16] = [0xa1; 16];

pub(crate) struct TestGroup {
    pub(crate) tables: Connection,
    pub(crate) now: u64,
    keys: u64,
}

impl TestGroup {
    /// Creates a group with an administrator `root`, users `ada` and `bob`, and the cluster `alpha`.
    pub(crate) fn new() -> Self {
        Self::at_level(levels::LATEST)
    }

    pub(crate) fn at_level(level: FeatureLevel) -> Self {
        let tables = consensus::open_in_memory().unwrap();
        migrations::create_at(&tables, level).unwrap();
        let mut bench = Self { tables, now: 1_000, keys: 0 };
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

    pub(crate) fn apply(&mut self, command: log::Command) -> log::Reply {
        let at = ApplyContext::new(&self.tables, ClusterTime::from_millis(self.now), u64::MAX);
        let proposed_nanos = Some(proto::mounts::nanos(self.now));
        apply(at, log::Command { proposed_nanos, ..command }).unwrap()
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
        let (to_group, to_everyone) = (grantee.starts_with('@'), grantee == "*");
        let (path, grantee) = (path.to_owned(), grantee.trim_start_matches(['@', '*']).to_owned());
        let (add, remove) = (rights.bits(), Rights::ALL.bits());
        self.change(
            user,
            Change::Grant(log::ChangeGrant { path, grantee, to_group, add, remove, to_everyone, kind: 0 }),
        )
    }

    pub(crate) fn set_member(&mut self, group: &str, user: &str, is_member: bool) -> String {
        let (add, remove) = (Vec::from_iter(is_member.then(|| user.to_owned())), vec![user.to_owned()]);
        self.change("root", Change::Members(log::ChangeMembers { group: group.to_owned(), add, remove }))
    }

    /// Creates a key that lasts [`WINDOW_MILLIS`]. Returns a name that stands for the key, or the code of the refusal.
    pub(crate) fn create_key(&mut self, user: &str, path: &str, rights: Rights) -> Result<String, String> {
        self.keys += 1;
        let key_id = AccessKeyId::from_random(self.keys).login();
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

    /// Stores a file inline. Returns `ok`, or the code of the refusal.
    pub(crate) fn try_put(&mut self, user: &str, path: &str, size: usize) -> String {
        let command = self.put_command(user, path, &vec![1; size]);
        self.code(Command::PutFile(command))
    }

    pub(crate) fn register(&mut self, name: &str, id: [u8; 16]) -> Result<Reply, Refusal> {
        self.run(Command::RegisterCluster(log::RegisterCluster {
            cluster_id: id.to_vec().into(),
            name: name.to_owned(),
            generation: 1,
            site: String::new(),
            members: Vec::new(),
        }))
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

    pub(crate) fn open_command(&mut self, user: &str, path: &str) -> log::OpenUpload {
        self.keys += 1;
        log::OpenUpload {
            caller: Some(self.caller(user)),
            idempotency_key: u128::from(self.keys).to_be_bytes().to_vec().into(),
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
        let opening = self.open_command(user, path);
        self.open_with(opening).unwrap()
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
    pub(crate) fn put_command(&mut self, user: &str, path: &str, content: &[u8]) -> log::PutFile {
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
        let command = self.put_command(user, path, content);
        match self.run(Command::PutFile(command)).unwrap() {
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
        let command = self.publish_command(id, size);
        self.run_publish(command)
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

    pub(crate) fn make_directory(&mut self, user: &str, path: &str) -> String {
        let command = log::MakeDirectory {
            caller: Some(self.caller(user)),
            path: path.to_owned(),
            wall_millis: self.now,
            metadata: Vec::new(),
            ..Default::default()
        };
        self.code(Command::MakeDirectory(command))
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

    pub(crate) fn delete(&mut self, user: &str, path: &str, recursive: bool) -> String {
        let command = log::Delete {
            caller: Some(self.caller(user)),
            path: path.to_owned(),
            recursive,
            if_version: None,
            trash_keep_millis: KEEP_MILLIS,
            ..log::Delete::default()
        };
        self.code(Command::Delete(command))
    }

    /// Releases everything that is due, in steps of `limit`. Returns (versions released, commands).
    pub(crate) fn expire(&mut self, limit: u32) -> (u64, u32) {
        let (mut released, mut commands) = (0, 0);
        loop {
            let Ok(Reply::Worked(worked)) =
                self.run(Command::ExpireTrash(log::ExpireTrash { limit, purge: None, ..Default::default() }))
            else {
                panic!("expiry was refused");
            };
            released += worked.count;
            commands += 1;
            if !worked.more {
                return (released, commands);
            }
        }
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

    fn number(&self, query: &str) -> i64 {
        self.tables.prepare_cached(query).unwrap().query_row([], |row| row.get(0)).unwrap()
    }

    /// Checks that every stored total equals the sum of its rows.
    pub(crate) fn check_accounts(&self) {
        self.create_object_views();
        let wrong = self.number(
            "SELECT (SELECT count(*) FROM users u WHERE
                   used_bytes != (SELECT coalesce(sum(size_bytes - coalesce(shared_bytes, 0)), 0)
                                  FROM versions v JOIN buckets b USING (bucket_id) LEFT JOIN shared USING (version_id)
                                  WHERE b.owner = u.user_id AND version_id NOT IN retained)
                OR reserved_bytes != (SELECT coalesce(sum(reserved_bytes), 0) FROM uploads
                                      WHERE state = 1 AND charged_to = u.user_id)
                OR uploads_open != (SELECT count(*) FROM uploads p WHERE state = 1 AND p.user_id = u.user_id)
                OR uploads_failed != (SELECT count(*) FROM uploads p WHERE state IN (3, 4) AND p.user_id = u.user_id)
                OR entries != (SELECT coalesce(sum(1 + length(metadata) / 1024), 0) FROM versions v
                               JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                   + (SELECT coalesce(sum((parent_id != 0) + length(metadata) / 1024), 0) FROM directories d
                      JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                   + (SELECT count(*) FROM other_entries JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                OR (used_bytes, entries) != (SELECT coalesce(sum(x.used_bytes), 0), coalesce(sum(x.entries), 0)
                        FROM bucket_details x JOIN buckets b USING (bucket_id) WHERE b.owner = u.user_id)
                    OR replies_bytes != (SELECT coalesce(sum(200 + length(reply)), 0) FROM requests r
                                     WHERE r.user_id = u.user_id))
                + (SELECT count(*) FROM versions v LEFT JOIN contents c USING (version_id)
                   WHERE (v.cluster = 0 AND version_id NOT IN composed) != (c.version_id IS NOT NULL)
                      OR v.size_bytes != coalesce(length(c.content), v.size_bytes))
                + (SELECT count(*) FROM contents WHERE version_id NOT IN (SELECT version_id FROM versions))
                + (SELECT count(*) FROM moves m LEFT JOIN versions v USING (version_id)
                   WHERE v.cluster IS NULL OR m.finished != (v.cluster != 0))
                + (SELECT coalesce(sum(length(content)), 0) FROM contents)
                - (SELECT coalesce(max(value), 0) FROM counters WHERE name = 'inline_bytes')
                + (SELECT count(*) FROM clusters c WHERE releases_made - releases_recorded
                   != (SELECT count(*) FROM outbox o WHERE o.cluster = c.cluster))",
        );
        assert_eq!(wrong, 0, "the usage accounting is inconsistent");
        self.check_directories();
        let named = self.count("versions WHERE trash_id = 0 AND version_id NOT IN unnamed");
        let below = self.number("SELECT sum(files_below) FROM directories WHERE parent_id IN (0, 1)");
        assert_eq!(below, named, "files below buckets and below directories in the trash");
        self.check_rows();
        if level_of_tables(&self.tables).unwrap() >= old_levels::TRASH_RULES {
            let wrong = "bucket_usage u WHERE
                history_bytes != (SELECT coalesce(sum(size_bytes - coalesce(shared_bytes, 0)), 0)
                                  FROM history h JOIN versions USING (version_id) LEFT JOIN shared USING (version_id)
                                  WHERE h.bucket_id = u.bucket_id)
                OR part_bytes != (SELECT coalesce(sum(size_bytes), 0) FROM multiparts m
                                  JOIN extents e ON e.version_id = multipart_id JOIN versions v ON v.version_id = blob_id
                                  WHERE m.bucket_id = u.bucket_id)";
            assert_eq!(self.count(wrong), 0, "the breakdown of the usage is inconsistent");
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::MOUNTS {
            crate::mounts::tests::check_tables(self);
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::SNAPSHOTS {
            crate::snapshots::tests::check_tables(self);
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::SPACE_RULES {
            self.check_edited_versions();
        }
        if level_of_tables(&self.tables).unwrap() >= old_levels::BROWSING {
            let wrong = "directories d LEFT JOIN marker_totals USING (directory_id) WHERE coalesce(markers, 0) !=
                (SELECT coalesce(sum(markers), 0) FROM directories JOIN marker_totals USING (directory_id)
                 WHERE parent_id = d.directory_id)
                + (SELECT count(*) FROM aliases JOIN files USING (directory_id, name) JOIN versions USING (version_id)
                   WHERE directory_id = d.directory_id AND rest = '' AND size_bytes = 0)";
            assert_eq!(self.count(wrong), 0, "the totals of markers are inconsistent");
        }
    }

    fn check_edited_versions(&self) {
        for wrong in [
            "edited_versions WHERE version_id IN (SELECT version_id FROM files) OR version_id IN retained
             OR successor_id IN retained OR successor_id NOT IN (SELECT version_id FROM versions)
             OR version_id NOT IN (SELECT version_id FROM versions)",
            "held_versions h JOIN versions v USING (version_id) LEFT JOIN shared USING (version_id)
             WHERE h.size_bytes != v.size_bytes - coalesce(shared_bytes, 0)",
            "spare_trash s JOIN versions v USING (trash_id) LEFT JOIN shared USING (version_id)
             WHERE cost_bytes != size_bytes - coalesce(shared_bytes, 0)",
            "bucket_usage u
             WHERE spare_bytes != (SELECT coalesce(sum(cost_bytes), 0) FROM spare_trash WHERE bucket_id = u.bucket_id)",
        ] {
            assert_eq!(self.count(wrong), 0, "{wrong}");
        }
    }

    /// Creates views of the tables of level `OBJECTS`. Below that level, the views are empty.
    fn create_object_views(&self) {
        let has_tables = level_of_tables(&self.tables).unwrap() >= old_levels::OBJECTS;
        for (view, column, query) in [
            ("retained", "id", "SELECT version_id FROM retained_versions"),
            ("composed", "id", "SELECT version_id FROM extents"),
            ("blobs", "id", "SELECT blob_id FROM extents"),
            (
                "unnamed",
                "id",
                "SELECT version_id FROM retained_versions UNION ALL SELECT version_id FROM history WHERE NOT marker
                 UNION ALL SELECT blob_id FROM extents JOIN multiparts ON multipart_id = version_id",
            ),
            ("shared", "version_id, shared_bytes", "SELECT version_id, shared_bytes FROM edited_versions"),
            (
                "other_entries",
                "bucket_id",
                "SELECT bucket_id FROM history WHERE marker UNION ALL SELECT bucket_id FROM multiparts",
            ),
        ] {
            let mut query = if has_tables { query } else { "SELECT 0 WHERE false" }.to_owned();
            if view == "shared" && level_of_tables(&self.tables).unwrap() < old_levels::SPACE_RULES {
                "SELECT 0, 0 WHERE false".clone_into(&mut query);
            }
            if view == "unnamed" && level_of_tables(&self.tables).unwrap() >= old_levels::SNAPSHOTS {
                query += " UNION ALL SELECT version_id FROM held_versions";
            }
            if view == "blobs" && level_of_tables(&self.tables).unwrap() >= old_levels::SAFEGUARDS {
                query += " UNION ALL SELECT version_id FROM patch_bases";
            }
            if view == "blobs" && level_of_tables(&self.tables).unwrap() >= old_levels::APPENDED_BLOBS {
                query += " UNION ALL SELECT version_id FROM patch_blobs";
            }
            // A change of the schema invalidates every prepared statement, so a view that is up to date stays.
            let definition = format!("VIEW {view} ({column}) AS {query}");
            if self.count(&format!("sqlite_temp_schema WHERE sql = 'CREATE {definition}'")) == 0 {
                self.tables.execute_batch(&format!("DROP VIEW IF EXISTS {view}; CREATE TEMP {definition}")).unwrap();
            }
        }
    }

    /// Checks the stored totals of every directory by counting the rows below it.
    fn check_directories(&self) {
        let rows = |statement: &str| -> Vec<(u64, u64, String, [u64; 4])> {
            let mut statement = self.tables.prepare_cached(statement).unwrap();
            let rows = statement.query_map([], |row| {
                let figures = [3, 4, 5, 6].map(|at| row.get::<_, i64>(at).unwrap() as u64);
                Ok((row.get::<_, i64>(0)? as u64, row.get::<_, i64>(1)? as u64, row.get(2)?, figures))
            });
            rows.unwrap().collect::<rusqlite::Result<_>>().unwrap()
        };
        let directories = rows(
            "SELECT directory_id, parent_id, name, files_below, bytes_below, longest_below, deepest_below
             FROM directories",
        );
        let files = rows(
            "SELECT 0, f.directory_id, f.name, v.size_bytes, 0, 0, 0 FROM files f JOIN versions v USING (version_id)",
        );
        let mut counted: BTreeMap<u64, [u64; 4]> = BTreeMap::new();
        let above: BTreeMap<u64, (u64, usize)> =
            directories.iter().map(|(id, parent, name, _)| (*id, (*parent, name.len()))).collect();
        let mut climb = |parent: u64, name: &str, file: Option<u64>| {
            let (mut at, mut bytes, mut depth) = (parent, 1 + name.len() as u64, 1);
            while let Some((up, length)) = above.get(&at) {
                let found = counted.entry(at).or_default();
                found[0] += u64::from(file.is_some());
                found[1] += file.unwrap_or(0);
                found[2] = found[2].max(bytes);
                found[3] = found[3].max(depth);
                (at, bytes, depth) = (*up, bytes + 1 + *length as u64, depth + 1);
            }
        };
        for (_, directory, name, [size, ..]) in &files {
            climb(*directory, name, Some(*size));
        }
        for (_, parent, name, _) in &directories {
            climb(*parent, name, None);
        }
        for (id, _, name, said) in &directories {
            let found = counted.get(id).copied().unwrap_or_default();
            assert_eq!(said[..2], found[..2], "files and bytes below {name}");
            assert!(said[2] >= found[2] && said[3] >= found[3], "bounds below {name}: {said:?}, {found:?}");
        }
    }

    /// Checks that no row refers to a missing one.
    fn check_rows(&self) {
        let dangling = self.number(
            "SELECT (SELECT count(*) FROM files LEFT JOIN versions USING (version_id) WHERE size_bytes IS NULL)
                      + (SELECT count(*) FROM versions v WHERE trash_id = 0 AND version_id NOT IN unnamed
                         AND NOT EXISTS (SELECT 1 FROM files f WHERE f.version_id = v.version_id))
                      + (SELECT count(*) FROM unnamed WHERE id NOT IN (SELECT version_id FROM versions WHERE trash_id = 0))
                      + (SELECT count(*) FROM blobs WHERE id NOT IN (SELECT version_id FROM versions))
                      + (SELECT count(*) FROM retained WHERE id NOT IN blobs)
                      + (SELECT count(*) FROM files f JOIN directories d
                         ON d.parent_id = f.directory_id AND d.name = f.name)",
        );
        assert_eq!(dangling, 0, "rows contradict each other");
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

/// The id of a user made by [`TestGroup::new`].
pub(crate) fn id_of(bench: &TestGroup, name: &str) -> UserId {
    bench.user(name).id
}
