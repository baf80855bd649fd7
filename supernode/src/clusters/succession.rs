//! Decides whether a rebuilt cluster replaces its original, and whether these supernodes were replaced themselves
//! (`docs/internals/decisions.md#trials-and-former-members`).
//!
//! Invariant (P7): a caller's claim decides nothing, because a trial restore can have a copy of a member's key. Only
//! the process that has a member's key and answers at that member's recorded address is believed.

use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::ids::{Digest, Epoch};
use common::time::WallTime;
use common::tls::Role;
use consensus::Timeline;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use proto::backup::v1::cluster_request::Question;
use proto::backup::v1::{ClusterRequest, GetTimelines, Timelines};
use proto::control::{Rpc, connect_to_key, send_encoded};
use proto::error::{ErrorCode, RpcError};
use proto::names_log::v1::command::Body as Command;
use proto::names_log::v1::recovery::Step as Recovery;
use proto::names_log::v1::{self as log, Member};
use proto::registry::v1::Affiliation;
use server::background::Step;
use tonic::Request;

use crate::context::memory::cluster_reports::REPORT_AGE_MAX;
use crate::context::{Context, affiliation};
use crate::model::backups::timeline_proof;
use crate::model::clusters::cluster::Cluster;
use crate::model::counter::TRIAL_TIMELINE;

/// How long a member may take to answer. It is less than the first timeout of a heartbeat.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(1);
const REFUSAL_PAUSE: Duration = Duration::from_millis(500);
/// A cluster's timeline number encodes a start time. This constant limits how far that time may be ahead of this
/// machine's clock. If a timeline far in the future were recorded, the real cluster would be refused as outdated.
const TIMELINE_AHEAD_MILLIS_MAX: u64 = 600_000;

/// Checks the timeline in a member's heartbeat, and commits it if it replaces the accepted one.
pub(super) async fn update_timeline(
    context: &Context,
    ours: Epoch,
    cluster: &Cluster,
    said: Option<&Affiliation>,
) -> Result<(), RpcError> {
    let timeline = said.map_or(0, |said| said.cluster_timeline);
    let accepted = affiliation::accepted_timeline(context, cluster).await?;
    if timeline <= accepted {
        return affiliation::check_cluster_timeline(context, cluster, said).await;
    }
    let Some(obstacle) = Box::pin(find_obstacle(context, ours, cluster, accepted, timeline)).await? else {
        return context.commit_recovery(Some(cluster.id), Recovery::ClusterTimeline(timeline)).await;
    };
    let message = format!("a rebuilt copy of cluster {} is refused: {obstacle}", cluster.name);
    // A trial is no problem of the installation while the original reports.
    if context.reports.silence(ours, cluster.id) > REPORT_AGE_MAX {
        context.conflicts.record(&message);
    }
    Err(RpcError::new(Kind::Retry, ErrorCode::ClusterExists, message).retry_after(REFUSAL_PAUSE))
}

/// Why `timeline` must not replace the `accepted` one now.
async fn find_obstacle(
    context: &Context,
    ours: Epoch,
    cluster: &Cluster,
    accepted: u64,
    timeline: u64,
) -> Result<Option<&'static str>, RpcError> {
    let latest = WallTime::from_millis(context.clock.wall().as_millis() + TIMELINE_AHEAD_MILLIS_MAX);
    if timeline > Timeline::starting_at(latest).get() {
        return Ok(Some("the time of its rebuild is in the future; correct the clocks"));
    }
    let mut answers = FuturesUnordered::new();
    answers.extend(cluster.members.0.members.iter().map(|member| ask_member(context, cluster, member)));
    let mut original_runs = false;
    while let Some(answer) = answers.next().await {
        let Some(answer) = answer else { continue };
        // The copy has taken a member's place, so the former members fence themselves.
        if answer.cluster == timeline {
            return Ok(None);
        }
        original_runs |= answer.cluster == accepted && answer.names == context.group.timeline().get();
    }
    let is_known_trial = timeline <= context.read_local(|tables| Ok(TRIAL_TIMELINE.get(tables)?)).await?;
    let step = Some(Recovery::TrialTimeline(timeline));
    let command = Command::Recovery(log::Recovery { cluster_id: cluster.id.bytes().to_vec().into(), step });
    if original_runs && !is_known_trial && context.accepts(command.clone()) {
        tracing::warn!(cluster = cluster.name, "refusing a restored copy of a cluster, because the original runs");
        context.propose(command, None).await?;
    }
    if original_runs || is_known_trial {
        return Ok(Some("it has run beside the original; to replace the original, stop it and restore again"));
    }
    let is_silent = context.reports.silence(ours, cluster.id) > context.config.timings.new_identity_wait.get();
    Ok((!is_silent).then_some("it has no member's address, and waits for `supernode.timings.new_identity_wait`"))
}

/// Fences this supernode if a cluster follows a later timeline of the supernodes, and then returns [`Step::Done`].
pub(crate) async fn fence_if_replaced(context: Arc<Context>) -> Result<Step, RpcError> {
    let clusters = context.active_clusters().await?;
    let mut answers = FuturesUnordered::new();
    for cluster in &clusters {
        for member in &cluster.members.0.members {
            answers.push(ask_member(&context, cluster, member));
        }
    }
    while let Some(answer) = answers.next().await {
        let Some(later) = answer.filter(|answer| answer.names > context.group.timeline().get()) else { continue };
        let Timelines { names, names_proof, .. } = later;
        if context.read_local(move |tables| Ok(timeline_proof::verify(tables, names, names_proof)?)).await? {
            context.group.fence();
            return Ok(Step::Done);
        }
        let conflict = "a node reports that the supernodes were rebuilt without this one: stop it, and start it while \
                        the rebuilt supernodes run";
        context.conflicts.record(conflict);
    }
    Ok(Step::Idle)
}

/// `None` unless a process with a key of `member` answers at its address in time.
async fn ask_member(context: &Context, cluster: &Cluster, member: &Member) -> Option<Timelines> {
    let keys = member.public_keys.clone();
    let has_key = Arc::new(move |key: Digest| keys.iter().any(|known| known.as_ref() == key.bytes()));
    let role = Role::Chunkserver(cluster.name.clone());
    let channel = connect_to_key(&context.network, &member.control, &role, context.group.client_tls(), has_key).ok()?;
    let request = ClusterRequest {
        cluster_id: cluster.id.bytes().to_vec().into(),
        question: Some(Question::Timelines(GetTimelines {})),
        ..ClusterRequest::default()
    };
    let answer = send_encoded(channel, ClusterRequest::PATH, Request::new(request.encode_request()));
    let reply = context.clock.timeout(ANSWER_WAIT_MAX, answer).await?.ok()?;
    ClusterRequest::decode_reply(reply.into_inner()).ok()?.timelines
}
