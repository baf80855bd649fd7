//! Creates or changes a bucket with any part of its configuration.

use consensus::SpaceUse;
use proto::buckets::v1::{BucketConfig, ConfigureBucketReply};
use proto::names_log::v1 as log;

use crate::buckets::audit;
use crate::model::access::review_shares::Cause;
use crate::model::apply_context::ApplyContext;
use crate::model::audit::audit_record::{add_caller, bucket_event, store};
use crate::model::buckets::validate::validate;
use crate::model::buckets::{catalog, config};
use crate::model::command::{ApplyResult, Audit, DONE, Declaration, Effects, LogCommand, RpcReply, encode, largest};
use crate::model::error::ApplyError;
use crate::model::fields::caller;
use crate::model::trash::reschedule;

impl LogCommand for log::ConfigureBucket {
    fn declare(&self) -> Declaration<'_> {
        let link_review = Some(Cause { wall_millis: self.wall_millis, by_key: false });
        Declaration {
            level: catalog::level_of(self.config.as_ref()),
            space: if self.create { SpaceUse::Adds } else { SpaceUse::Frees },
            // `model/buckets/update.rs` checks the numbers in the configuration.
            largest_number: largest(self.caller, [self.wall_millis]),
            audit: Audit::InApply,
            effects: Effects { link_review, ..Effects::WATCHED },
            reply: RpcReply::built(move |at, _, _| {
                let found = config::find(at.tables, caller(at, self.caller)?, &self.name)?;
                Ok(found.map(|bucket| encode(&ConfigureBucketReply { bucket: Some(bucket) })))
            }),
        }
    }

    fn apply(&self, at: ApplyContext<'_>) -> ApplyResult {
        let mut config = self.config.clone().unwrap_or_default();
        let validated =
            caller(at, self.caller).and_then(|caller| validate(at, caller, &self.name, &mut config, self.create));
        let trash_millis = config.trash_millis;
        record(at, self, config, validated.as_ref().err())?;
        let update = validated?;
        if let Some(keep_millis) = trash_millis.filter(|_| !self.create) {
            reschedule::begin(at, update.bucket_id(), keep_millis)?;
        }
        if self.create { update.create(at, self.wall_millis) } else { update.write(at) }?;
        Ok(DONE)
    }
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
