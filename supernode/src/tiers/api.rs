//! The requests about tiers, from administrators and from clusters.

use std::time::Duration;

use common::error::Kind;
use common::ids::VersionId;
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1 as log;
use proto::names_log::v1::command::Body as Command;
use proto::registry::v1 as registry;
use proto::tier::v1 as wire;
use proto::tier::v1::change::Change;
use raft_server::row::NUMBER_MAX;
use rusqlite::Connection;
use s3_client::bucket::Buckets;
use s3_client::deletion::Retained;
use server::admission::busy;

use super::apply::validate as validate_tier_change;
use super::{rivals, secrets, takeover, tier_status};
use crate::context::Context;
use crate::context::call::Call;
use crate::context::login_session::LoginSession;
use crate::model::buckets::settings;
use crate::model::buckets::tier_ownership::{self, GroupTimeline};
use crate::model::buckets::tier_table::{self, Tier};
use crate::model::clusters::location;
use crate::model::clusters::reconcile::StoredFile;
use crate::model::counter::TIER_POLICY;

/// The timeout of each request that checks a new tier.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a takeover reads the refreshes of the owner.
const WATCH_PERIOD: Duration = Duration::from_secs(1);
const VERSIONS_MAX: usize = 1000;

pub(crate) async fn change(call: Call, request: wire::ChangeTiersRequest) -> Result<wire::ChangeTiersReply, RpcError> {
    let (context, session) = (&call.context, authorize(&call).await?);
    let mut command = log::ChangeTiers {
        caller: Some(session.to_log_caller()),
        change: request.change.clone(),
        tier_id: 1 + context.random.below(NUMBER_MAX),
        secret: context.random.bytes::<32>().to_vec().into(),
        is_empty: false,
    };
    let checked = command.clone();
    let change = request.change.and_then(|change| change.change);
    if request.dry_run || matches!(change, Some(Change::Add(_) | Change::TakeOver(_))) {
        call.read(move |tables| validate_tier_change(tables, &checked)).await?;
    }
    let mut reply = wire::ChangeTiersReply::default();
    match change {
        Some(Change::Add(add)) => {
            let location = add.location.unwrap_or_default();
            let buckets = Buckets::open(&location, &context.clock, CHECK_TIMEOUT)?;
            check_place_is_free(&call, &add.name, &location).await?;
            let (known, rebuilt) = find(&call, &add.name).await?;
            let mut retained = check_access(context, &buckets, request.dry_run || !rebuilt.is_empty()).await?;
            // The original may have added a tier at this location after the backup.
            command.is_empty = known.is_none() && !rebuilt.is_empty() && is_empty(context, &buckets).await?;
            if command.is_empty {
                retained = check_access(context, &buckets, request.dry_run).await?;
            }
            if known.is_none()
                && let Some(secret) = Box::pin(secrets::recover(context, &buckets)).await?
            {
                command.secret = secret.to_vec().into();
            }
            reply.warnings.extend(retained.map(|retained| retained.to_string()));
            check_objects_remain(&call, &add.name, &buckets).await?;
        }
        Some(Change::Remove(name)) if !name.is_empty() && name == context.config.backup.tier => {
            let refusal =
                RpcError::new(Kind::Invalid, ErrorCode::Invalid, format!("backups are copied to tier {name}"));
            return Err(refusal.hint("first remove `supernode.backup.tier` from the configuration"));
        }
        Some(Change::Remove(name)) => {
            if let (Some(_), rebuilt) = find(&call, &name).await?
                && !rebuilt.is_empty()
            {
                let message = format!("tier {name} is read-only after a restore, so its objects cannot be deleted");
                return Err(RpcError::new(Kind::Conflict, ErrorCode::TierReadOnly, message));
            }
        }
        Some(Change::TakeOver(wanted)) => {
            reply.takeover = Box::pin(prepare_takeover(&call, &wanted, request.dry_run)).await?;
            if reply.takeover.is_none() {
                return Ok(reply);
            }
        }
        _ => {}
    }
    if !request.dry_run {
        session.propose(&call.with_reply(&reply), Command::ChangeTiers(command)).await?;
    }
    Ok(reply)
}

/// The tier `name` if it exists, and the groups that do not own it. A new tier has no owner.
async fn find(call: &Call, name: &str) -> Result<(Option<Tier>, Vec<GroupTimeline>), RpcError> {
    let name = name.to_owned();
    let query = move |tables: &Connection| {
        let tier = tier_table::by_name(tables, &name)?;
        let rebuilt = tier_ownership::rebuilt_groups(tables, tier.as_ref().map_or(0, |tier| tier.id))?;
        Ok((tier, rebuilt))
    };
    call.read(query).await
}

/// Two tiers in one place would overwrite each other's copy of the key. A tier that is already at `location` may stay,
/// so that its credentials can be replaced. This is no check of `apply`, because old logs may have such tiers.
async fn check_place_is_free(call: &Call, name: &str, location: &wire::Location) -> Result<(), RpcError> {
    let mut tiers = call.read(|tables| Ok(tier_table::all(tables)?)).await?;
    tiers.retain(|known| s3_client::location::is_same_place(&known.location.0, location));
    let Some(other) = tiers.first().filter(|_| tiers.iter().all(|known| known.name != name)) else { return Ok(()) };
    let message = format!("tier {} already uses this S3 bucket and prefix", other.name);
    Err(RpcError::new(Kind::Invalid, ErrorCode::Invalid, message).hint("choose another --bucket or --prefix"))
}

/// Whether the location has no chunks, no owner, and no backups of this installation.
async fn is_empty(context: &Context, Buckets { primary, .. }: &Buckets) -> Result<bool, RpcError> {
    Ok(!primary.has_objects(s3_client::object::DIRECTORY).await?
        && !primary.has_objects(s3_client::owner::DIRECTORY).await?
        && s3_client::backups::newest(primary, &context.backup_group()).await?.is_none())
}

/// Checks that the tier can be taken over, and writes its owner objects. Returns `None` if this installation owns it. A
/// dry run reports the writes of another installation instead of failing.
async fn prepare_takeover(
    call: &Call,
    wanted: &wire::TakeOver,
    dry_run: bool,
) -> Result<Option<wire::Takeover>, RpcError> {
    let (context, (known, rebuilt)) = (&call.context, find(call, &wanted.name).await?);
    let Some(known) = known else { return Ok(None) };
    let buckets = Buckets::open(&known.location.0, &context.clock, CHECK_TIMEOUT)?;
    let rivals = Box::pin(rivals::find(context, known.id, &buckets.primary, &rebuilt)).await?;
    if rebuilt.is_empty() && !rivals.is_taken {
        return Ok(None);
    }
    let mut found = takeover::examine(context, known.id, &buckets.primary, &rebuilt).await?;
    found.foreign_writes.extend(rivals.refreshed);
    if found.foreign_writes.is_empty() && !rivals.wait.is_zero() && !wanted.force {
        let seconds = rivals.wait.as_secs() + 1;
        let message =
            format!("tier {} must be watched for another {seconds} s to see that its owner has stopped", known.name);
        return Err(busy(&message).retry_after(rivals.wait.min(WATCH_PERIOD)));
    }
    if let Some(object) = found.foreign_writes.first().filter(|_| !dry_run && !wanted.force) {
        let message = format!("another installation wrote {object} to tier {}, and may still run", known.name);
        let hint = "it would lose its files; if it is now permanently stopped, use --force";
        return Err(RpcError::new(Kind::Conflict, ErrorCode::TierReadOnly, message).hint(hint));
    }
    if rivals.is_unknown && !dry_run && !wanted.force {
        let message = format!("tier {} does not show whether the original still runs", known.name);
        let hint = "releases up to 0.4.0 leave no such sign; if the original is permanently stopped, use --force";
        return Err(RpcError::new(Kind::Conflict, ErrorCode::TierReadOnly, message).hint(hint));
    }
    if found.unexamined_objects > 0 && !dry_run && !wanted.force {
        let objects = common::human::count(found.unexamined_objects, "object");
        let message = format!("tier {} has {objects} with data that the recovery has not examined", known.name);
        let hint = "restore the latest backup again, and add the tier before you confirm; --force deletes the data";
        return Err(RpcError::new(Kind::Conflict, ErrorCode::TierReadOnly, message).hint(hint));
    }
    check_access(context, &buckets, dry_run).await?;
    if !dry_run {
        Box::pin(rivals::displace(context, known.id, &buckets.primary)).await?;
    }
    Ok(Some(found))
}

/// Checks that the S3 buckets of a tier are accessible. A dry run writes nothing to them.
async fn check_access(context: &Context, buckets: &Buckets, dry_run: bool) -> Result<Option<Retained>, RpcError> {
    // Not retryable, because the usual cause is a typing error.
    let refuse = |role: &str, error: s3_client::Error| {
        RpcError::new(Kind::Invalid, ErrorCode::Tier, format!("the {role} does not work: {error}")).hint(error.hint())
    };
    let Buckets { primary, replica } = buckets;
    primary.probe().await.map_err(|error| refuse("S3 bucket", error))?;
    if let Some(replica) = replica {
        replica.probe().await.map_err(|error| refuse("replica bucket", error))?;
    }
    let retained = match dry_run {
        true => Box::pin(primary.list_hidden("probe", "")).await.map(|hidden| hidden.retained),
        false => Box::pin(primary.check_writable(context.random.number())).await,
    };
    retained.map_err(|error| refuse("S3 bucket", error))
}

/// If chunks were moved to the tier, checks that its new location contains objects. This catches errors such as a
/// mistyped prefix.
async fn check_objects_remain(call: &Call, name: &str, buckets: &Buckets) -> Result<(), RpcError> {
    let known = status(call).await?.into_iter().find(|tier| tier.name == name);
    if known.and_then(|tier| tier.usage).is_none_or(|usage| usage.moved_chunks == 0) {
        return Ok(());
    }
    for bucket in buckets.all() {
        if bucket.has_objects(s3_client::object::DIRECTORY).await? {
            return Ok(());
        }
    }
    let refusal = RpcError::new(Kind::Invalid, ErrorCode::Tier, "the new location has none of the tier's objects");
    Err(refusal.hint("compare --endpoint, --bucket and --prefix with `dbfs tier list`"))
}

pub(crate) async fn list(call: Call, _: wire::ListTiersRequest) -> Result<wire::ListTiersReply, RpcError> {
    authorize(&call).await?;
    Ok(wire::ListTiersReply { tiers: status(&call).await? })
}

async fn status(call: &Call) -> Result<Vec<wire::TierStatus>, RpcError> {
    Ok(call.read(|tables| Ok(tier_status::Rows::read(tables)?)).await?.status(&call.context))
}

async fn authorize(call: &Call) -> Result<LoginSession, RpcError> {
    let session = LoginSession::authenticate(call).await?;
    session.require_admin(&call.context, "manage tiers").await.map(|()| session)
}

pub(crate) async fn rules(
    call: Call,
    request: registry::TierRulesRequest,
) -> Result<registry::TierRulesReply, RpcError> {
    call.require_cluster_leader(request.affiliation.as_ref(), &request.cluster_id, request.epoch).await?;
    if request.versions.len() > VERSIONS_MAX {
        let message = format!("at most {VERSIONS_MAX} versions in one request");
        return Err(RpcError::new(Kind::Invalid, ErrorCode::TooMany, message));
    }
    let query = move |tables: &Connection| {
        let policy_revision = TIER_POLICY.get(tables)?;
        // Without policies, the tables that `rule` reads may not exist.
        let known = |id: &u64| policy_revision > 0 && *id <= NUMBER_MAX;
        let of_version =
            |id: &u64| if known(id) { rule(tables, VersionId::new(*id)) } else { Ok(wire::Rule::default()) };
        let rules = request.versions.iter().map(of_version).collect::<rusqlite::Result<_>>()?;
        Ok(registry::TierRulesReply { rules, policy_revision })
    };
    call.context.scan(query).await
}

pub(crate) fn rule(tables: &Connection, stored_as: VersionId) -> rusqlite::Result<wire::Rule> {
    let Some(file) = StoredFile::find(tables, location::version_of(tables, stored_as)?)? else {
        return Ok(wire::Rule::default());
    };
    let policy = tier_table::policy(tables, file.bucket)?;
    let settings = settings::of_bucket(tables, file.bucket)?;
    Ok(wire::Rule {
        tier_id: Some(policy.map_or(0, |policy| policy.tier)),
        move_after_millis: policy.filter(|policy| policy.moves).map(|policy| policy.after_millis),
        erasure: settings.erasure,
        accept_lower_tolerance: settings.accept_lower_tolerance,
    })
}
