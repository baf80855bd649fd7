//! Starts the background loops of the features. Only the leader's loops change the names group, and
//! their proposals are refused once the leader's epoch has ended.

use std::sync::Arc;
use std::time::Duration;

use common::ids::Epoch;
use consensus::FeatureLevel;
use proto::error::RpcError;
use server::background::{Loops, Step};

use crate::access::background::{admin_bootstrap, admin_key, key_ages, signing_keys};
use crate::context::Context;
use crate::enrollment::revoked_keys;
use crate::model::levels;
use crate::status::background::{caller_links, census, peer_encryption};
use crate::uploads::background::{persist_sessions, session_expiry};
use crate::{
    audit, backups, changes, clusters, delegations, folds, load, losses, mounts, objects, replication, search, sites,
    snapshots, space, stores, tiers, trash, webhooks,
};

/// Starts every loop with its name, period, additional trigger and step function.
pub(crate) fn start(context: &Arc<Context>) -> Loops<Arc<Context>> {
    let every = |period, name| context.periodic_loop(name, period);
    let second = Duration::from_secs(1);
    let tidy = context.config.timings.tidy_period.get();
    let mut loops = Loops::new(Arc::clone(context));

    loops.start(every(second, "signing_keys"), signing_keys::refresh);
    loops.start(every(second, "revoked_keys"), revoked_keys::refresh);
    loops.start(every(second, "sites"), sites::refresh);
    loops.start(every(second, "search_index"), search::background::update);
    loops.start(every(second, "peer_encryption"), peer_encryption::inspect);
    loops.start(every(second, "caller_links"), caller_links::check);
    loops.start_own(clusters::background::run);
    let succession = every(second * 600, "succession").or_on_notify(&context.conflicts.replacement_claimed);
    loops.start(succession, clusters::succession::fence_if_replaced);
    loops.start(every(second * 10, "census"), |it| run_as_leader(it, census::count));
    loops.start(every(proto::load::WINDOW, "busiest"), |it| run_as_leader(it, load::background::rank));

    loops.start(every(second * 10, "admin_bootstrap"), |it| run_as_leader(it, admin_bootstrap::create));
    loops.start(every(second * 10, "admin_key"), |it| run_as_leader(it, admin_key::ensure));
    loops.start(every(second, "key_ages"), |it| since(levels::WALL_EXPIRY, it, |it| run_as_leader(it, key_ages::date)));
    loops.start(every(second / 2, "persist_sessions"), |it| run_as_leader(it, persist_sessions::record));
    loops.start(every(tidy, "session_expiry"), |it| run_as_leader(it, session_expiry::expire));
    loops.start(every(tidy, "audit_commit").or_on_notify(&context.audit.pushed), audit::background::commit);
    loops.start(every(tidy, "audit_trim"), |it| run_as_leader(it, audit::background::trim));
    loops.start(every(tidy, "mount_expiry"), |it| run_as_leader(it, mounts::background::forget));
    let recall_period = delegations::background::period(context);
    let recalls = every(recall_period, "recalls").or_on_notify(&context.recalls.changed);
    loops.start(recalls, |it| run_as_leader(it, delegations::background::follow_recalls));
    let delegation_expiry = every(recall_period * 5, "delegation_expiry");
    loops.start(delegation_expiry, |it| run_as_leader(it, delegations::background::recall_unused));
    loops.start(every(tidy, "store_expiry"), |it| run_as_leader(it, stores::dropped::background::expire));
    loops.start(every(tidy, "change_trim"), |it| run_as_leader(it, changes::background::trim));
    loops.start(every(tidy, "patch_trim"), |it| run_as_leader(it, folds::background::trim));
    let plan_copies = every(second, "plan_copies").or_on_notify(&context.copies.plan_due);
    loops.start(plan_copies, |it| run_as_leader(it, replication::background::plan));
    loops.start(every(second, "verify_copies"), |it| run_as_leader(it, replication::verify::advance));
    loops.start(every(second, "survey_copies"), |it| run_as_leader(it, replication::survey::advance));
    loops.start(every(second * 10, "resurvey_copies"), |it| run_as_leader(it, replication::survey::repeat));
    loops.start(every(second * 10, "rebalance"), |it| run_as_leader(it, replication::rebalance::advance));
    let loss_check = every(second, "loss_check").or_on_notify(&context.losses.check_due);
    loops.start(loss_check, |it| run_as_leader(it, losses::background::check));
    let loss_watch = every(second, "loss_watch").or_on_notify(&context.losses.watch_due);
    loops.start(loss_watch, |it| run_as_leader(it, losses::background::watch));
    loops.start_own(webhooks::background::scheduler::run);
    loops.start(every(second, "watch_tiers"), |it| run_as_leader(it, tiers::background::watch));
    loops.start(every(tiers::claim::period(context), "tier_claim"), |it| run_as_leader(it, tiers::claim::refresh));
    loops.start(every(second, "tier_secrets"), |it| run_as_leader(it, tiers::secrets::maintain));
    loops.start(every(second, "backup"), |it| run_as_leader(it, backups::background::write_if_due));
    loops.start(every(tidy, "backup_status"), |it| run_as_leader(it, backups::background::refresh_metrics));
    let lifecycle = every(context.config.timings.lifecycle_period.get(), "lifecycle").or_on_notify(&context.expiry_due);
    loops.start(lifecycle, |it| run_as_leader(it, objects::background::expire));
    let snapshots_due = every(second * 5, "snapshots").or_on_notify(&context.snapshots_due);
    loops.start(snapshots_due, |it| run_as_leader(it, snapshots::background::maintain));
    let space_purge = every(tidy, "space_purge").or_on_notify(&context.purge_due);
    loops.start(space_purge, |it| run_as_leader(it, space::background::purge));
    let thinning = every(context.config.timings.lifecycle_period.get(), "thinning");
    loops.start(thinning, |it| run_as_leader(it, space::background::thin));
    let trash_expiry = every(tidy, "trash_expiry").or_on_notify(&context.trash_due);
    loops.start(trash_expiry, |it| run_as_leader(it, trash::background::expire));
    loops
}

/// Runs `step` once this supernode leads, with the epoch under which it must commit (P7).
async fn run_as_leader<F>(context: Arc<Context>, step: fn(Arc<Context>, Epoch) -> F) -> Result<Step, RpcError>
where
    F: Future<Output = Result<Step, RpcError>>,
{
    // Fails only if the group member has shut down.
    let _ = context.group.watch().wait_for(|status| status.epoch.is_some()).await;
    match context.group.epoch() {
        Some(epoch) => step(context, epoch).await,
        None => Ok(Step::NotYet),
    }
}

/// Runs `step` if the group has the feature level `level`.
async fn since<F>(level: FeatureLevel, context: Arc<Context>, step: fn(Arc<Context>) -> F) -> Result<Step, RpcError>
where
    F: Future<Output = Result<Step, RpcError>>,
{
    if context.group.level() >= level { step(context).await } else { Ok(Step::NotYet) }
}
