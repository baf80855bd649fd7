//! Answers an upload for which no cluster has room.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::{ErrorCode, RpcError};
use proto::names::v1::BucketTrash;
use proto::rights::Rights;
use rusqlite::Connection;
use server::admission::busy;

use super::debts::Debts;
use crate::context::Context;
use crate::context::login_session::LoginSession;
use crate::context::memory::cluster_reports::ReportView;
use crate::core::permission::{Action, check};
use crate::core::placement::FILE_BYTES_MIN;
use crate::core::pressure::Verdict;
use crate::core::quota::TRASH_WITHOUT_RIGHT;
use crate::core::refusal::Refusal;
use crate::core::room;
use crate::model::access::rules;
use crate::model::buckets::{owner, usage};
use crate::model::clusters::allowed::AllowedClusters;
use crate::model::error::ApplyError;
use crate::model::trash::purger::Scope;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A cluster that has been silent for longer is not expected back in time for a write.
const CLUSTER_AWAITED_MAX: Duration = Duration::from_secs(20);

/// The error for an upload to `path` that placement has refused. If the disks are full, the bucket's trash gives way.
pub(crate) async fn refuse_upload(
    context: &Arc<Context>,
    session: LoginSession,
    path: RemotePath,
    allowed: &AllowedClusters,
    size_hint: Option<u64>,
    refusal: Refusal,
) -> Result<RpcError, RpcError> {
    let mut reports = context.reports.all(context.policy());
    reports.retain(|id, _| allowed.contains(*id));
    if refusal.kind() != Kind::Full
        || reports.values().any(|report| proto::no_space::is_node_metadata(&report.status.refuses_because))
    {
        return Ok(refusal.into());
    }
    let message = refusal.message();
    // Incomplete figures must not end an upload (P8).
    let is_complete = |report: &ReportView| room::is_complete(&report.status, report.age, context.policy());
    if reports.values().any(|report| report.age <= CLUSTER_AWAITED_MAX && !is_complete(report)) {
        return Ok(busy(&format!("{message} while a node is not answering")).retry_after(RETRY_PAUSE));
    }
    let leader = Arc::clone(context);
    let inspect = move |tables: &Connection| {
        let caller = session.caller(tables)?;
        let permit = rules::authorize(tables, caller, &path, Rights::WRITE)?;
        let scope = Scope::of_writer(tables, caller, &permit.bucket, &path)?;
        let size_bytes = size_hint.unwrap_or(FILE_BYTES_MIN);
        let decided = Debts::of(&leader, tables).record_refusal(&permit.bucket, &scope, size_bytes)?;
        let shows_usage = owner::shows_usage_to(tables, permit.bucket.owner, caller)?;
        Ok(decided.map(|(verdict, usage)| (shows_usage, scope, verdict, usage)))
    };
    let Some((shows_usage, scope, verdict, usage)) = context.read_local(inspect).await? else {
        return Ok(refusal.into());
    };
    context.purge_due.notify_one();
    let trash = if scope == Scope::Bucket { "trash that this write cannot purge" } else { TRASH_WITHOUT_RIGHT };
    let full = |message: String| RpcError::new(Kind::Full, ErrorCode::NoSpace, message);
    Ok(match verdict {
        Verdict::Wait => busy(&format!("{message} yet: space is being reclaimed")).retry_after(RETRY_PAUSE),
        Verdict::TryLater => {
            let millis = reports.values().filter_map(|it| it.status.space).map(|it| it.reclaim_millis).max();
            let minutes = millis.unwrap_or(0).div_ceil(60_000).max(1);
            full(format!("{message}: deleted data holds the space, and is being reclaimed"))
                .hint(format!("try again in {minutes} min, when its undo window has ended"))
        }
        // The usage is hidden from those who write through a grant or an access key (P9).
        Verdict::Full if !shows_usage => full(format!(
            "{message}: the space is held by files, earlier versions, snapshots and {trash}"
        ))
        .hint("ask the bucket's owner or an administrator to free space; `dbfs status` shows them what holds it"),
        Verdict::Full => {
            let hint = context.scan_local(move |tables| trash_hint(tables, session)).await?;
            full(format!("{message}; the bucket holds {}", usage.describe()))
                .hint(hint.unwrap_or_else(|| refusal.hint_text().to_owned()))
        }
    })
}

/// Tells an administrator whose trash holds the space. `None` for other callers (P9), and without any trash.
fn trash_hint(tables: &Connection, session: LoginSession) -> Result<Option<String>, ApplyError> {
    if check(session.caller(tables)?, Action::Administer("see the usage of other users")).is_err() {
        return Ok(None);
    }
    Ok(describe_trash(&usage::largest_trash(tables)?))
}

fn describe_trash(largest: &[BucketTrash]) -> Option<String> {
    let first = &largest.first()?.bucket;
    let describe =
        |it: &BucketTrash| format!("{} in /{} (owner {})", ByteCount::new(it.trash_bytes), it.bucket, it.owner);
    let holders = Vec::from_iter(largest.iter().map(describe)).join(", ");
    Some(format!("the trash holds {holders}; free it with `dbfs trash empty /{first}`, delete files, or add disks"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::fixture::{TestGroup, ok};

    #[test]
    fn hint_names_the_buckets_with_the_most_trash() {
        let mut group = TestGroup::new();
        group.put("root", "/root/kept");
        assert_eq!(describe_trash(&usage::largest_trash(&group.tables).unwrap()), None);
        ok(group.create_bucket("bob", "scratch"));
        for path in ["/ada/a", "/scratch/d/a", "/scratch/d/b"] {
            group.put("root", path);
        }
        ok(group.delete("ada", "/ada/a", false));
        ok(group.delete("bob", "/scratch/d", true));
        let hint = describe_trash(&usage::largest_trash(&group.tables).unwrap()).unwrap();
        let expected = "the trash holds 200 B in /scratch (owner bob), 100 B in /ada (owner ada); \
                        free it with `dbfs trash empty /scratch`";
        assert!(hint.starts_with(expected), "{hint}");
    }
}
