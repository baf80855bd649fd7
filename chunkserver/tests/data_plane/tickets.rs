//! Tests that a read ticket opens only the replica that it names, and only for its own version (P9).

use common::error::Kind;
use common::ids::KeyId;
use proto::bulk::message::GetRequest;
use proto::overlay::v1::CacheRead;
use proto::registry::v1::{Revocation, TicketRules, VerifyingKey};
use proto::ticket::v1::{Read, ReplicaHint};
use proto::ticket::{Body, Purpose, SigningKey};

use super::cluster;
use super::harness::{CLUSTER_ID, attempt_id, content, get, put};

const SIZE: u64 = 100_000;
const ENDED_LOGIN: u64 = 2;

fn key(seed: u8) -> SigningKey {
    SigningKey::from_seed(KeyId::new(1), &[seed; 32]).unwrap()
}

fn hint(node_id: u64, attempt: u64) -> Option<ReplicaHint> {
    Some(ReplicaHint { node_id, attempt: attempt_id(attempt).to_bytes().to_vec().into() })
}

/// Matches the chunk that the harness stores as attempt 1.
fn valid() -> Read {
    let cluster_id = CLUSTER_ID.bytes().to_vec().into();
    Read { version: 4, cluster_id, size: SIZE, replica: hint(1, 1), ..Read::default() }
}

fn body(read: Read) -> Body {
    let purpose = Some(Purpose::Read(read));
    Body { expires_millis: u64::MAX, user_id: 1, token_generation: 1, login_id: 1, purpose, ..Body::default() }
}

fn request(key: &SigningKey, body: &Body) -> GetRequest {
    let grant = CacheRead { replica_ticket: key.sign(body).into(), ..CacheRead::default() }.to_grant();
    GetRequest { grant, attempt: attempt_id(1), offset: 0, length: SIZE, trace: None }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ticket_opens_only_the_named_replica_of_its_version() {
    let cluster = cluster(2).await;
    let keys = vec![VerifyingKey { key_id: 1, key: key(1).verifying_key().public().to_vec().into() }];
    let ended =
        Revocation { sequence: 1, user_id: 1, login_id: Some(ENDED_LOGIN), generation: 0, expires_millis: u64::MAX };
    let rules = TicketRules { keys, revocations: vec![ended], ..TicketRules::default() };
    cluster.nodes[0].names.learn(cluster.clock.now(), rules);
    let sent = content(SIZE as usize, 1);
    let mut connection = cluster.connect(0).await;
    put(&mut connection, &cluster.put_request(1, Some(SIZE)), &sent).await.unwrap();

    let to_read = |read| request(&key(1), &body(read));
    for read in [valid(), Read { version: 9, stored_as: Some(4), ..valid() }] {
        assert!(get(&mut connection, &to_read(read)).await.unwrap() == sent);
    }
    let refused = [
        ("another version", to_read(Read { version: 5, ..valid() })),
        ("another stored version", to_read(Read { stored_as: Some(5), ..valid() })),
        ("another size", GetRequest { length: 10, ..to_read(Read { size: 10, ..valid() }) }),
        ("a range", GetRequest { length: 10, ..to_read(valid()) }),
        ("another cluster", to_read(Read { cluster_id: vec![1; 16].into(), ..valid() })),
        ("another node", to_read(Read { replica: hint(2, 1), ..valid() })),
        ("another attempt", to_read(Read { replica: hint(1, 2), ..valid() })),
        ("no hint", to_read(Read { replica: None, ..valid() })),
        ("another key", request(&key(2), &body(valid()))),
        ("expired", request(&key(1), &Body { expires_millis: 0, ..body(valid()) })),
        ("an ended login", request(&key(1), &Body { login_id: ENDED_LOGIN, ..body(valid()) })),
    ];
    for (case, request) in refused {
        let outcome = get(&mut connection, &request).await.map(drop);
        assert_eq!(outcome.map_err(|error| error.kind()), Err(Kind::Denied), "{case}");
    }
}
