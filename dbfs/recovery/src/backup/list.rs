//! `dbfs backup list`: the supernodes' history of backups, or the verified contents of a directory.

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::encryption::warn_of_key;
use cli::output::failure::Failure;
use cli::output::human;
use common::time::WallTime;
use common::units::ByteCount;
use proto::backup::v1::{BackupRecord, ListBackupsRequest};
use proto::error::ErrorCode;
use raft_server::backup::stored::{self, Backup, Manifest};
use role::backup_failure::to_failure;
use role::config::host;
use serde_json::{Value, json};

struct ListedBackup {
    record: BackupRecord,
    /// `None` if the entry comes from the supernodes' history, or if the manifest is damaged.
    manifest: Option<Manifest>,
    /// Why the backup cannot be restored.
    damage: Option<Failure>,
}

pub(super) async fn run(context: &Context, directory: Option<PathBuf>) -> Result<(), Failure> {
    let console = &context.console;
    let (all, key_without_backup): (Vec<ListedBackup>, _) = match directory {
        Some(directory) => {
            let all = Vec::from_iter(stored::find(&directory).map_err(to_failure)?.iter().map(|path| verify(path)));
            // Listing needs no key, so a key that cannot be loaded is not an error.
            let key = super::keys::load(context, None).await.ok().flatten().map(|keys| keys.current().to_string());
            let is_usable =
                |it: &ListedBackup| it.damage.is_none() && !it.record.lacks_stores && it.record.key_id == key;
            let is_covered = all.iter().any(is_usable);
            (all, key.filter(|_| !is_covered))
        }
        None => {
            let history = context.connection(None).await?.client.backups().list(ListBackupsRequest {}).await?;
            let all = history.backups.into_iter().map(|record| ListedBackup { record, manifest: None, damage: None });
            (all.collect(), history.key_without_backup)
        }
    };
    if console.is_json() {
        console.document(&json!({ "backups": all.iter().map(to_json).collect::<Vec<_>>() }))?;
    } else {
        let shows_keys = all.iter().any(|listed| !listed.record.key_id().is_empty());
        let row = |ListedBackup { record, damage, .. }: &ListedBackup| {
            let kind = if record.scheduled { "scheduled" } else { "manual" };
            let mut row = vec![
                human::date(WallTime::from_millis(record.created_wall_millis)),
                ByteCount::new(record.bytes).to_string(),
                if damage.is_some() { "damaged" } else { kind }.to_owned(),
                console.name_out(&record.host),
                console.name_out(&record.path),
            ];
            row.extend(shows_keys.then(|| match record.key_id.as_deref() {
                None => "unknown".to_owned(),
                Some("") => "none".to_owned(),
                Some(key) => console.name_out(key),
            }));
            row
        };
        let rows: Vec<_> = all.iter().map(row).collect();
        let mut header = vec!["CREATED", "SIZE", "KIND", "HOST", "PATH"];
        header.extend(shows_keys.then_some("KEY"));
        console.table_with_header(&header, &rows, &[false, true])?;
    }
    if let Some(key) = key_without_backup {
        warn_of_key(context, &key);
    }
    for ListedBackup { record, manifest, .. } in &all {
        for store in manifest.iter().flat_map(|manifest| &manifest.missing_stores) {
            console.warn(&console.name(&format!("{} lacks store {}: {}", record.path, store.name, store.reason)));
        }
    }
    all.into_iter().find_map(|listed| listed.damage).map_or(Ok(()), Err)
}

fn verify(path: &Path) -> ListedBackup {
    match Backup::open(path) {
        Ok(backup) => {
            let damage = backup.manifest.databases().find_map(|group| backup.verify(group).err());
            ListedBackup {
                record: backup.record(&host()),
                manifest: Some(backup.manifest),
                damage: damage.map(to_failure),
            }
        }
        Err(error) => ListedBackup {
            record: BackupRecord { host: host(), path: path.display().to_string(), ..BackupRecord::default() },
            manifest: None,
            damage: Some(to_failure(error)),
        },
    }
}

fn to_json(ListedBackup { record, manifest, damage }: &ListedBackup) -> Value {
    let stores = manifest.as_ref().map(|it| Vec::from_iter(it.stores.iter().map(|store| &store.name)));
    let missing = manifest.as_ref().map(|it| Vec::from_iter(it.missing_stores.iter().map(|store| &store.name)));
    let key_id = record.key_id.as_ref().filter(|key| !key.is_empty());
    json!({
        "path": record.path, "host": record.host, "created_millis": record.created_wall_millis, "size": record.bytes,
        "scheduled": record.scheduled, "damage": damage.as_ref().map(|failure| &failure.message),
        "stores": stores, "missing_stores": missing, "key_id": key_id,
    })
}

pub(super) fn latest_in(directory: &Path) -> Result<PathBuf, Failure> {
    stored::find(directory).map_err(to_failure)?.pop().ok_or_else(|| {
        Failure::of(ErrorCode::NotFound, format!("{} holds no backup", directory.display()))
            .hint("name a directory that `dbfs backup create` or the supernodes wrote to")
    })
}
