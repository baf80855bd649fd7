//! Keeps an encrypted copy of each tier's secret in its S3 bucket, and reads it when a tier is added there again.
//!
//! Invariant (P6): a new tier takes the secret of its location, so the objects there stay readable even if a restore
//! has lost the tier that wrote them. The copy is never deleted, and a read-only tier never replaces it.

use std::sync::Arc;
use std::time::Duration;

use common::encryption::MasterKeys;
use common::error::Kind;
use common::ids::Epoch;
use proto::error::{ErrorCode, RpcError};
use rusqlite::Connection;
use s3_client::bucket::Buckets;
use s3_client::secret::{Secret, SecretCopy};
use server::background::Step;

use super::claim;
use crate::context::Context;
use crate::context::memory::backup_state::SecretCheck;
use crate::model::buckets::tier_ownership;
use crate::model::buckets::tier_table::{self, Tier};

const TIMEOUT: Duration = Duration::from_secs(10);
const CHECK_PERIOD: Duration = Duration::from_secs(3600);
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Returns the secret that this installation has left in `buckets`. Fails if objects may need a secret that cannot be
/// decrypted.
pub(super) async fn recover(context: &Context, buckets: &Buckets) -> Result<Option<Secret>, RpcError> {
    let mut obstacle = None;
    for bucket in buckets.all() {
        let reason = match SecretCopy::fetch(bucket, &context.backup_group()).await {
            Ok(copy) => match context.group.master_keys().and_then(|keys| copy.open(keys)) {
                Some(secret) => return Ok(Some(secret)),
                None => format!("it needs master key {}", copy.master()),
            },
            Err(s3_client::Error::Missing(_)) => continue,
            Err(error) => error.to_string(),
        };
        if bucket.has_objects(s3_client::object::DIRECTORY).await? {
            obstacle.get_or_insert(reason);
        }
    }
    let Some(reason) = obstacle else { return Ok(None) };
    let message = format!("cannot read the key of the objects at this location: {reason}");
    Err(RpcError::new(Kind::Invalid, ErrorCode::MasterKey, message)
        .hint("give the supernodes all master keys, or choose another --prefix for an empty tier"))
}

/// Writes the copies that are missing or damaged, or that have an earlier master key.
pub(crate) async fn maintain(context: Arc<Context>, _: Epoch) -> Result<Step, RpcError> {
    let Some(keys) = context.group.master_keys() else { return Ok(Step::Done) };
    let tiers = context.read_local(|tables| Ok(writable_tiers(tables)?)).await?;
    let checks = &context.backups.tier_secrets;
    checks.lock().retain(|id, check| tiers.iter().any(|tier| tier.id == *id && tier.location.0 == check.location));
    for tier in tiers {
        if checks.lock().get(&tier.id).is_some_and(|check| context.clock.now() < check.due) {
            continue;
        }
        let error = Box::pin(store(&context, &tier, keys)).await.err();
        let due = context.clock.now() + if error.is_some() { RETRY_PAUSE } else { CHECK_PERIOD };
        let problem = error.map(|error| format!("the tier's key has no verified copy in the S3 bucket: {error}"));
        checks.lock().insert(tier.id, SecretCheck { location: tier.location.0, due, problem });
    }
    Ok(Step::Idle)
}

fn writable_tiers(tables: &Connection) -> rusqlite::Result<Vec<Tier>> {
    let mut writable = Vec::new();
    for tier in tier_table::all(tables)? {
        if !tier.removing && tier_ownership::rebuilt_groups(tables, tier.id)?.is_empty() {
            writable.push(tier);
        }
    }
    Ok(writable)
}

async fn store(context: &Context, tier: &Tier, keys: &MasterKeys) -> Result<(), s3_client::Error> {
    let bucket = Buckets::open(&tier.location.0, &context.clock, TIMEOUT)?.primary;
    let group = context.backup_group();
    match SecretCopy::fetch(&bucket, &group).await {
        Ok(copy) if copy.master() == keys.current() && copy.open(keys) == Some(tier.secret) => Ok(()),
        Ok(_) | Err(s3_client::Error::Missing(_) | s3_client::Error::Damaged(_) | s3_client::Error::Archived(_)) => {
            claim::require(context, &bucket).await?;
            SecretCopy::seal(&tier.secret, keys).store(&bucket, &group).await
        }
        Err(error) => Err(error),
    }
}
