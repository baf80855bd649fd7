//! `dbfs backup test`: restores a backup into a temporary directory, and reports what it holds.
//!
//! Invariant: a backup holds the addresses of the live servers and the credentials of their tiers, so this command
//! starts no server and opens no connection.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use common::disk::is_full;
use common::encryption::MasterKeys;
use common::human::count;
use common::time::{Clock, WallTime};
use common::units::ByteCount;
use consensus::copied::StateCopy;
use proto::error::ErrorCode;
use raft_server::backup::stored::{Backup, GroupCopy};
use raft_server::row;
use role::backup_failure::to_failure;
use rusqlite::Connection;
use serde::Serialize;

use super::keys;

/// Tests a backup by restoring it into a temporary directory, and shows what it holds. Contacts no server and no tier
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
TMPDIR needs room for the largest database of the backup. Chunks are not part of a backup, and are not tested.

Example:
  dbfs backup test /mnt/backups --key-file master.key")]
pub(super) struct Args {
    /// A backup, or a directory of backups to take the latest from
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The file with the master key of an encrypted backup. Default: the keys of `dbfs up`
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
}

#[derive(Default, Serialize)]
struct Contents {
    path: String,
    created_millis: u64,
    key_id: Option<String>,
    groups: Vec<String>,
    users: u64,
    buckets: Vec<Bucket>,
    tiers: Vec<String>,
    stores: Vec<Store>,
    missing_stores: Vec<String>,
}

#[derive(Serialize)]
struct Bucket {
    name: String,
    files: u64,
    bytes: u64,
}

#[derive(Serialize)]
struct Store {
    name: String,
    keys: u64,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let latest = super::list::latest_in(&args.directory)?;
    let backup = Backup::open(&latest).map_err(to_failure)?;
    let keys = match (&backup.manifest.data_key, args.key_file.as_deref()) {
        (None, _) => None,
        // This machine may have no profile. Without keys, the error names the key that the backup needs.
        (Some(_), None) => keys::load(context, None).await.unwrap_or_default(),
        (Some(_), file) => keys::load(context, file).await?,
    };
    let scratch = tempfile::Builder::new().prefix("dbfs-test-").permissions(Permissions::from_mode(0o700)).tempdir();
    let scratch = scratch.map_err(|error| scratch_failure(&error))?;
    let trial = Trial { backup, keys, scratch: scratch.path().to_owned(), clock: context.seams.clock.clone() };
    let restored = context.shutdown.guard(tokio::task::spawn_blocking(move || trial.restore())).await;
    let contents = restored.ok_or_else(Failure::interrupted)?.map_err(client::Error::of_task)??;
    if console.is_json() {
        console.document(&contents)?;
    } else {
        contents.lines().iter().try_for_each(|line| console.line(&console.name_out(line)))?;
    }
    for store in &contents.missing_stores {
        console.warn(&console.name(&format!("the backup lacks store {store}")));
    }
    Ok(())
}

struct Trial {
    backup: Backup,
    keys: Option<MasterKeys>,
    scratch: PathBuf,
    clock: Clock,
}

impl Trial {
    fn restore(&self) -> Result<Contents, Failure> {
        let manifest = &self.backup.manifest;
        let mut contents = Contents {
            path: self.backup.path.display().to_string(),
            created_millis: manifest.created_wall_millis,
            key_id: manifest.data_key.as_ref().map(|key| key.master().to_string()),
            missing_stores: manifest.missing_stores.iter().map(|store| store.name.clone()).collect(),
            ..Contents::default()
        };
        for group in &manifest.groups {
            self.with_copy(group, |copy| {
                if group.name != proto::SUPERNODES {
                    return copy.rehearse_restore(&chunkserver::cluster_machine(), self.clock.wall());
                }
                copy.rehearse_restore(&supernode::names_machine(), self.clock.wall())?;
                contents.read_names(&copy.tables).map_err(io::Error::other)
            })?;
            contents.groups.push(group.name.clone());
        }
        for store in &manifest.stores {
            let mut keys = 0;
            for shard in &store.shards {
                self.with_copy(shard, |copy| {
                    let count_key = |_| {
                        keys += 1;
                        true
                    };
                    let taken = (copy.position.cluster_time, self.backup.created());
                    kv::read_backup(&copy.tables, taken, &self.clock, count_key).map_err(io::Error::other)
                })?;
            }
            contents.stores.push(Store { name: store.name.clone(), keys });
        }
        Ok(contents)
    }

    /// Verifies and extracts the database of `group`, passes it to `read`, and deletes it.
    fn with_copy(&self, group: &GroupCopy, read: impl FnOnce(&mut StateCopy) -> io::Result<()>) -> Result<(), Failure> {
        let file = self.backup.verify(group).map_err(to_failure)?.unlock(self.keys.as_ref())?;
        let directory = tempfile::tempdir_in(&self.scratch).map_err(|error| scratch_failure(&error))?;
        let outcome = StateCopy::of_backup(&file, &directory.path().join("state.db"))
            .and_then(|mut copy| copy.check_pages().and_then(|()| read(&mut copy)));
        outcome.map_err(|error| if is_full(&error) { scratch_failure(&error) } else { unusable(&file.path, &error) })
    }
}

impl Contents {
    fn read_names(&mut self, tables: &Connection) -> rusqlite::Result<()> {
        let query = "SELECT b.name, d.files_below, d.bytes_below FROM buckets b JOIN directories d USING (directory_id)
                     WHERE b.bucket_id NOT IN (SELECT bucket_id FROM kv_stores) ORDER BY b.name";
        let buckets: Vec<(String, u64, u64)> = row::all(tables, query, [])?;
        self.buckets = buckets.into_iter().map(|(name, files, bytes)| Bucket { name, files, bytes }).collect();
        self.users = row::one(tables, "SELECT count(*) FROM users WHERE name NOT GLOB 'group:*'", [])?;
        self.tiers = row::all(tables, "SELECT name FROM tiers ORDER BY name", [])?;
        Ok(())
    }

    fn lines(&self) -> Vec<String> {
        let created = human::date(WallTime::from_millis(self.created_millis));
        let mut lines = vec![
            format!("{} of {created} can be restored", self.path),
            format!("master key: {}", self.key_id.as_deref().unwrap_or("none needed")),
            format!("groups: {}", self.groups.join(", ")),
            format!("users: {}", self.users),
        ];
        for Bucket { name, files, bytes } in &self.buckets {
            lines.push(format!("bucket {name}: {}, {}", count(*files, "file"), ByteCount::new(*bytes)));
        }
        lines.extend(self.stores.iter().map(|store| format!("store {}: {}", store.name, count(store.keys, "key"))));
        lines.extend((!self.tiers.is_empty()).then(|| format!("tiers: {}", self.tiers.join(", "))));
        lines
    }
}

fn unusable(database: &Path, error: &io::Error) -> Failure {
    Failure::of(ErrorCode::Corrupt, format!("cannot restore {}: {error}", database.display()))
        .hint("use another backup, or the release that wrote this one")
}

fn scratch_failure(error: &io::Error) -> Failure {
    Failure::local("cannot write temporary files in", &std::env::temp_dir(), error)
        .hint("set TMPDIR to a directory with space for the largest database of the backup")
}
