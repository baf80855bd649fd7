//! Tests of seals that keep chunks of a base version.

use dbfs_tests::eventually;
use proto::files::v1 as wire;
use wire::seal_reply::Outcome;

use super::support::{CHUNK, Member, code, content};

/// Publishes version 1 with three chunks. Returns the seal of an update that changes only the second.
async fn prepare_update(member: &Member) -> wire::SealRequest {
    let mut bytes = content(2 * CHUNK + 5);
    member.publish(member.store(1, &bytes).await).await;
    assert!(member.manifest(1).await.unwrap().shares_chunks);
    bytes[CHUNK] ^= 1;
    let mut request = member.store(2, &bytes).await;
    request.receipts.retain(|receipt| receipt.index == 1);
    let ticket = member.names.read_ticket(member.cluster_id(), 1);
    wire::SealRequest { kept: Some(wire::KeptChunks { ticket, version: 1, indices: vec![0, 2] }), ..request }
}

fn needs_kept_chunks() -> Outcome {
    Outcome::Need(wire::NeedChunks { indices: vec![0, 2] })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_are_kept_only_with_the_uploaders_read_ticket_of_the_same_bucket() {
    let member = Member::start().await;
    let (request, names, cluster) = (prepare_update(&member).await, &member.names, member.cluster_id());
    let mut tickets = vec![
        vec![0xff; 8].into(),
        names.read_ticket(cluster, 3),
        names.read_ticket_in("other", cluster, 1),
        names.upload_ticket(cluster, 1, CHUNK as u64),
    ];
    names.act_as_grantee();
    tickets.push(names.read_ticket(cluster, 1));
    for ticket in tickets {
        let mut request = request.clone();
        request.kept.as_mut().unwrap().ticket = ticket;
        assert_eq!(member.seal(request).await, needs_kept_chunks());
    }
    let Outcome::Published(published) = member.seal(request).await else { panic!("not published") };
    assert_eq!(published.places[0].chunks, 3);
    let (old, new) = (member.manifest(1).await.unwrap(), member.manifest(2).await.unwrap());
    assert_eq!([0, 1, 2].map(|at| old.chunks[at].attempt == new.chunks[at].attempt), [true, false, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_chunks_must_form_the_claimed_content() {
    let member = Member::start().await;
    let request = prepare_update(&member).await;
    for (indices, receipts, expected) in [
        (vec![2, 0], 1, "E_INVALID"),
        (vec![0, 0, 2], 1, "E_INVALID"),
        (vec![0, u32::MAX], 1, "E_INVALID"),
        (vec![0, 2], 0, "E_RECEIPT_ORDER"),
        (vec![0, 1], 1, "E_RECEIPT_ORDER"),
        (vec![0], 1, "E_SIZE_MISMATCH"),
        (vec![0, 1, 2], 0, "E_DIGEST_MISMATCH"),
    ] {
        let mut request = request.clone();
        request.receipts.truncate(receipts);
        request.kept.as_mut().unwrap().indices = indices.clone();
        assert_eq!(code(member.files.clone().seal(request).await.unwrap_err()).1, expected, "{indices:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chunks_of_a_released_base_are_requested_again() {
    let member = Member::start().await;
    let request = prepare_update(&member).await;
    member.names.release(1);
    eventually("the release", async || member.manifest(1).await.is_err()).await;
    assert_eq!(member.seal(request).await, needs_kept_chunks());
}
