//! Creates or changes a bucket in one commit.

use prost::Message;
use proto::buckets::v1 as wire;
use proto::erasure::Code;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use rusqlite::Connection;

use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::core::refusal::Refusal;
use crate::erasure::admission;
use crate::model::apply_context::ApplyContext;
use crate::model::buckets::config;
use crate::model::buckets::validate::validate;

pub(crate) async fn handle(
    call: Call,
    request: wire::ConfigureBucketRequest,
) -> Result<wire::ConfigureBucketReply, RpcError> {
    let (session, context) = (LoginSession::authenticate(&call).await?, &call.context);
    let wire::ConfigureBucketRequest { name, config, create, dry_run, config_bytes } = request;
    let mut config = config.unwrap_or_default();
    context.require_leader()?;
    if config_bytes > config.encoded_len() as u64 {
        let refusal = Refusal::invalid(ErrorCode::FeatureLevel, "this supernode does not know all of the settings");
        return Err(refusal.hint("upgrade all supernodes").into());
    }
    // `validate` refuses other callers and invalid codes.
    if let Some(Ok(code)) = config.erasure.map(Code::try_from) {
        match session.require_admin(context, "change buckets").await {
            Ok(()) => admission::require_clusters(context, code).await?,
            Err(error) if error.code == ErrorCode::Denied => {}
            Err(error) => return Err(error),
        }
    }
    if dry_run {
        let now = context.now();
        let entries_max = context.entries_per_user_max;
        let buckets_max = context.buckets_per_user_max;
        let check = move |tables: &Connection| {
            let at = ApplyContext { buckets_max, ..ApplyContext::new(tables, now, entries_max) };
            validate(at, session.caller(tables)?, &name, &mut config, create).map(drop)
        };
        return call.read(check).await.map(|()| wire::ConfigureBucketReply::default());
    }
    let sets_clusters = config.clusters.is_some() || config.cluster_sync.is_some() || config.place.is_some();
    let sets_history_limits = config.keep_versions.is_some() || config.keep_versions_millis.is_some();
    let (sets_trash_period, sets_schedule) = (config.trash_millis.is_some(), config.snapshots.is_some());
    if sets_clusters && session.require_admin(context, "change buckets").await.is_ok() {
        *context.copies.changed_at.lock() = context.clock.now();
    }
    let command = log::ConfigureBucket {
        caller: Some(session.to_log_caller()),
        wall_millis: context.clock.wall().as_millis(),
        name: name.clone(),
        config: Some(config),
        create,
        source: Some(call.trail.source()),
    };
    session.propose(&call, Command::ConfigureBucket(command)).await?;
    if sets_history_limits {
        context.expiry_due.notify_one();
    }
    if sets_schedule {
        context.snapshots_due.notify_one();
    }
    if sets_trash_period {
        context.trash_due.notify_one();
    }
    // This read also makes the change visible to `read_lagging`, which opening an upload uses.
    let find = move |tables: &Connection| {
        Ok(config::find(tables, session.caller(tables)?, &name)?.ok_or_else(|| Refusal::no_bucket(&name))?)
    };
    Ok(wire::ConfigureBucketReply { bucket: Some(context.read_local(find).await?) })
}
