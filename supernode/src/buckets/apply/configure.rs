//! Creates or changes a bucket with any part of its configuration.

use proto::buckets::v1::BucketConfig;
use proto::names_log::v1 as log;

use crate::buckets::audit;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::{add_caller, bucket_event, store};
use crate::model::buckets::validate::validate;
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::trash::reschedule;

pub(crate) fn apply(at: ApplyContext<'_>, command: &log::ConfigureBucket) -> Result<log::Done, ApplyError> {
    let mut config = command.config.clone().unwrap_or_default();
    let validated =
        caller(at, command.caller).and_then(|caller| validate(at, caller, &command.name, &mut config, command.create));
    let trash_millis = config.trash_millis;
    record(at, command, config, validated.as_ref().err())?;
    let update = validated?;
    if let Some(keep_millis) = trash_millis.filter(|_| !command.create) {
        reschedule::begin(at, update.bucket_id(), keep_millis)?;
    }
    if command.create { update.create(at, command.wall_millis) } else { update.write(at) }?;
    Ok(log::Done {})
}

/// Writes the audit records that the older commands would write for the same change. A denial has only one record.
fn record(
    at: ApplyContext<'_>,
    command: &log::ConfigureBucket,
    mut config: BucketConfig,
    error: Option<&ApplyError>,
) -> rusqlite::Result<()> {
    let mut events = Vec::new();
    if command.create {
        let (owner, quota_bytes) = (config.owner.take(), Some(config.quota_bytes.take().unwrap_or_default()));
        let created = BucketConfig { owner, quota_bytes, ..BucketConfig::default() };
        events.push(("bucket.create", audit::details(&created).concat()));
    }
    events.extend(audit::details(&config).into_iter().map(|detail| ("bucket.set", detail)));
    if error.is_some() {
        let details: Vec<String> = events.drain(..).map(|(_, detail)| detail).collect();
        events.push((if command.create { "bucket.create" } else { "bucket.set" }, details.join(" ")));
    }
    events.into_iter().try_for_each(|(action, detail)| {
        let event = bucket_event(action, &command.name, &detail);
        store(at, add_caller(at, command.caller.unwrap_or_default(), command.source.clone(), event)?, error)
    })
}
