//! `dbfs backup list`: the supernodes' history of backups, or the verified contents of a directory.

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use common::time::WallTime;
use common::units::ByteCount;
use proto::backup::v1::{BackupRecord, ListBackupsRequest};
use serde_json::{Value, json};
use service::backup::stored::{self, Backup, Manifest};

use super::failure::to_failure;
use crate::config::host;

struct ListedBackup {
    record: BackupRecord,
    /// `None` if the entry comes from the supernodes' history, or if the manifest is damaged.
    manifest: Option<Manifest>,
    /// Why the backup cannot be restored.
    damage: Option<Failure>,
}

pub(super) async fn run(context: &Context, directory: Option<PathBuf>) -> Result<(), Failure> {
    let console = &context.console;
    let all: Vec<ListedBackup> = match directory {
        Some(directory) => stored::find(&directory).map_err(to_failure)?.iter().map(|path| verify(path)).collect(),
        None => {
            let history = context.connection(None).await?.client.list_backups(ListBackupsRequest {}).await?;
            history.backups.into_iter().map(|record| ListedBackup { record, manifest: None, damage: None }).collect()
        }
    };
    if console.is_json() {
        console.document(&json!({ "backups": all.iter().map(to_json).collect::<Vec<_>>() }))?;
    } else {
        let row = |ListedBackup { record, damage, .. }: &ListedBackup| {
            let kind = if record.scheduled { "scheduled" } else { "manual" };
            vec![
                human::date(WallTime::from_millis(record.created_wall_millis)),
                ByteCount::new(record.bytes).to_string(),
                if damage.is_some() { "damaged" } else { kind }.to_owned(),
                console.name_out(&record.host),
                console.name_out(&record.path),
            ]
        };
        let rows: Vec<_> = all.iter().map(row).collect();
        console.table_with_header(
            &["CREATED", "SIZE", "KIND", "HOST", "PATH"],
            &rows,
            &[false, true, false, false, false],
        )?;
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
    let key_id = manifest.as_ref().and_then(|it| Some(it.data_key.as_ref()?.master().to_string()));
    json!({
        "path": record.path, "host": record.host, "created_millis": record.created_wall_millis, "size": record.bytes,
        "scheduled": record.scheduled, "damage": damage.as_ref().map(|failure| &failure.message),
        "stores": stores, "missing_stores": missing, "key_id": key_id,
    })
}
