//! `dbfs backup create`: copies the databases of a running installation to a local directory.

use std::path::Path;

use cli::context::Context;
use cli::output::failure::Failure;
use common::units::ByteCount;
use proto::backup::v1::{ListBackupsRequest, RecordBackupRequest};
use serde_json::json;
use service::backup::writer::{WriteError, Writer};

use super::failure::explain;
use crate::config::host;

pub(super) async fn run(context: &Context, directory: &Path, dry_run: bool) -> Result<(), Failure> {
    let (console, seams) = (&context.console, &context.seams);
    let client = &context.connection(None).await?.client;
    let clusters = client.list_backups(ListBackupsRequest {}).await?.clusters;
    let groups = [vec![proto::SUPERNODES.to_owned()], clusters.clone()].concat();
    if dry_run {
        let path = directory.display().to_string();
        let json = json!({ "path": path, "groups": groups, "size": null, "dry_run": true });
        return console.answer(&json, || format!("would back up {} into {path}", groups.join(", ")));
    }
    let writer = Writer::open(directory, seams.clock.clone(), seams.random.clone()).await.map_err(explain)?;
    let record = match writer.write(clusters, false, |request| client.read_snapshot(request)).await {
        Ok(backup) => backup.record(&host()),
        Err(WriteError::Fetch(error)) => return Err(error.into()),
        Err(WriteError::Store(error)) => return Err(explain(error)),
    };
    if let Err(error) = client.record_backup(RecordBackupRequest { backup: Some(record.clone()) }).await {
        console.warn(&format!("the backup is complete, but the supernodes have not recorded it: {error}"));
    }
    let json = json!({ "path": record.path, "groups": groups, "size": record.bytes, "dry_run": false });
    console.answer(&json, || {
        format!("backed up {} to {} ({})", groups.join(", "), record.path, ByteCount::new(record.bytes))
    })
}
