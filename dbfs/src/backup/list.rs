//! `dbfs backup list`: the supernodes' history of backups, or the verified contents of a directory.

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use common::time::WallTime;
use common::units::ByteCount;
use proto::backup::v1::{BackupRecord, ListBackupsRequest};
use serde_json::{Value, json};
use service::backup::stored::{self, Backup};

use super::failure::explain;
use crate::config::host;

/// A backup, and the reason why it cannot be restored.
type Listed = (BackupRecord, Option<Failure>);

pub(super) async fn run(context: &Context, directory: Option<PathBuf>) -> Result<(), Failure> {
    let console = &context.console;
    let all: Vec<Listed> = match directory {
        Some(directory) => stored::find(&directory).map_err(explain)?.iter().map(|path| verify(path)).collect(),
        None => {
            let history = context.connection(None).await?.client.list_backups(ListBackupsRequest {}).await?;
            history.backups.into_iter().map(|record| (record, None)).collect()
        }
    };
    if console.is_json() {
        console.document(&json!({ "backups": all.iter().map(to_json).collect::<Vec<_>>() }))?;
    } else {
        let row = |(record, damage): &Listed| {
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
    all.into_iter().find_map(|(_, damage)| damage).map_or(Ok(()), Err)
}

fn verify(path: &Path) -> Listed {
    match Backup::open(path) {
        Ok(backup) => {
            let damage = backup.manifest.groups.iter().find_map(|group| backup.verify(group).err());
            (backup.record(&host()), damage.map(explain))
        }
        Err(error) => (
            BackupRecord { host: host(), path: path.display().to_string(), ..BackupRecord::default() },
            Some(explain(error)),
        ),
    }
}

fn to_json((record, damage): &Listed) -> Value {
    json!({
        "path": record.path, "host": record.host, "created_millis": record.created_wall_millis, "size": record.bytes,
        "scheduled": record.scheduled, "damage": damage.as_ref().map(|failure| &failure.message),
    })
}
