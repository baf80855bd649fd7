//! Tests that neither a deposed leader nor a second process with a node's identity can change anything (P7).

use std::sync::Arc;

use common::error::Kind;
use common::ids::{Digest, Epoch, UploadId, VersionId};
use common::task;
use common::time::WallTime;
use common::units::Span;
use dbfs_tests::eventually;
use proto::bulk::grant::DataPlaneKeys;
use proto::cluster_log::v1 as log;
use proto::nodes::v1 as nodes;

use super::support::{DISK, Member, assert_refused};
use crate::cluster::core::write_quota::QuotaLimits;
use crate::cluster::leadership::Leadership;
use crate::cluster::publish::{self, unpublished::SealedVersion};
use log::command::Command as C;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_under_another_epoch_is_refused() {
    let member = Member::start().await;
    let now = member.cluster.require_leadership().unwrap().epoch;
    let commands = [C::ReserveNumbers(log::ReserveNumbers { count: 1 }), C::TouchUploads(log::TouchUploads::default())];
    for command in commands {
        for epoch in [Epoch::new(now.get() - 1), Epoch::new(now.get() + 1)] {
            let outcome = member.cluster.commit(epoch, command.clone()).await;
            assert!(outcome.is_err_and(|error| error.kind == Kind::NotLeader), "{command:?}");
        }
        assert!(member.cluster.commit(now, command).await.is_ok());
    }
}

/// The names group forgets an outcome once the cluster reports that outcome as recorded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outcome_is_not_acknowledged_before_it_is_recorded() {
    let member = Member::start().await;
    // This leader is deposed but does not know it yet. It can send requests to the names group, but cannot commit.
    let now = member.cluster.clock.now();
    let (keys, terms) = (DataPlaneKeys::default(), QuotaLimits::default());
    let deposed = Leadership::new(Epoch::new(1), now, keys, UploadId::default(), terms);
    let deposed = Arc::new(deposed);
    let publishing = task::spawn(publish::run(Arc::clone(&member.cluster), Arc::clone(&deposed)));
    eventually("the deposed leader has requested publication repeatedly", async || {
        // `unpublished` accepts the version again only after the previous answer has been processed.
        deposed.unpublished.add(SealedVersion {
            version: VersionId::new(11),
            size: 1,
            digest: Digest::new([0; 32]),
            modified: WallTime::from_millis(0),
            trace: None,
            replica: None,
        });
        member.names.received(|received| received.published.get(&11).is_some_and(|asked| *asked > 2))
    })
    .await;
    assert!(member.names.received(|received| received.recorded.is_empty()));
    publishing.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_incarnation_is_refused_while_the_node_sends_heartbeats() {
    let member = Member::start_with(|config| {
        config.timings.heartbeat_period = Span::seconds(60);
        config.timings.suspect_after = Span::seconds(60);
        config.timings.dead_after = Span::seconds(60);
    })
    .await;
    let heartbeat = member.heartbeat_request(&[DISK], &[]);
    let copy = nodes::HeartbeatRequest { incarnation: vec![7; 16].into(), ..heartbeat.clone() };
    assert_refused(member.nodes().heartbeat(copy).await, Kind::Conflict, "E_SECOND_INCARNATION");
    let heard = member.nodes().heartbeat(heartbeat).await.unwrap().into_inner();
    assert!(heard.rival_heard, "the node learns of the duplicate process");
}
