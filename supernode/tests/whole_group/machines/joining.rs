//! A token admits one machine, and a refused join changes nothing.

use proto::access::v1::ReadAuditRequest;
use proto::machines::v1::{JoinMachineRequest as Join, LoginMachineRequest, RemoveMachineRequest};
use proto::names::v1::{LogoutRequest, ServerKind, SetPasswordRequest, WhoAmIRequest};

use super::{Site, assert_refused, new_key};
use crate::support::{Client, Outcome};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_name_their_cause_and_leave_the_token_for_one_machine() {
    let site = Site::start().await;
    let join = site.invite("host", ServerKind::Node).await;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let open = u32::from(listener.local_addr().unwrap().port());
    let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
    not_listening.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed = u32::from(not_listening.local_addr().unwrap().port());
    let taken = site.supernode.address.rsplit(':').next().unwrap().parse().unwrap();
    for (request, code, cause) in [
        (Join { secret: vec![1; 16].into(), ..join.clone() }, "E_JOIN_TOKEN", "is wrong"),
        (Join { ca_pin: vec![1; 16].into(), ..join.clone() }, "E_JOIN_TOKEN", "another installation"),
        (Join { wall_millis: 86_400_000, ..join.clone() }, "E_CLOCK", "1970-01-02 00:00:00 UTC"),
        (Join { wall_millis: u64::MAX, ..join.clone() }, "E_CLOCK", "5 minutes"),
        (Join { name: "a/b".into(), ..join.clone() }, "E_INVALID", "name"),
        (Join { disks: 62, ..join.clone() }, "E_LIMIT", "limit of 64"),
        (Join { ports: vec![taken], ..join.clone() }, "E_ADDRESS", "address of s1"),
        (
            Join { check_only: true, ports: vec![open, closed], ..join.clone() },
            "E_PORT_CLOSED",
            &format!("port {closed} of"),
        ),
    ] {
        assert_refused(site.as_machine(request).await, code, cause);
    }
    site.as_machine(Join { check_only: true, disks: 61, ports: vec![open], ..join.clone() }).await.unwrap();
    assert_eq!(site.machines().await, []);

    let rival = Join { key: new_key(), ..join.clone() };
    let (first, second) = tokio::join!(site.as_machine(join.clone()), site.as_machine(rival.clone()));
    let (winner, won, lost) = if first.is_ok() { (join, first, second) } else { (rival, second, first) };
    assert_refused(lost, "E_JOIN_TOKEN", "already used");
    assert_eq!(site.as_machine(winner).await.unwrap(), won.unwrap());

    let namesake = site.as_machine(site.invite("HOST", ServerKind::Node).await).await.unwrap();
    assert_eq!(namesake.name, "HOST-2");
    assert_eq!(Vec::from_iter(namesake.peers.iter().map(|peer| peer.live)), [true, false, false, false]);
    let records = site.as_root(ReadAuditRequest::default()).await.unwrap().records;
    let count = |action| records.iter().filter(|record| record.action == action && !record.denied).count();
    assert_eq!(["ca.upload", "machine.invite", "machine.join"].map(count), [1, 2, 2]);
    site.supernode.stop().await;
}

async fn log_in(site: &Site, join: &Join) -> Outcome<Client> {
    let mut client = site.root.clone();
    client.token = site.as_machine(LoginMachineRequest { key: join.key.clone() }).await?.token;
    assert_eq!(client.who_am_i(WhoAmIRequest {}).await.unwrap().name, "root");
    Ok(client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machine_logs_in_until_it_is_replaced_or_removed() {
    let mut site = Site::start().await;
    let node = site.invite("node", ServerKind::Node).await;
    let join = site.invite("host", ServerKind::Supernode).await;
    let mut again = site.invite("renamed", ServerKind::Supernode).await;
    again.key.as_mut().unwrap().id.clone_from(&join.key.as_ref().unwrap().id);
    for request in [&node, &join] {
        site.as_machine(request.clone()).await.unwrap();
    }
    assert_refused(log_in(&site, &node).await.map(drop), "E_DENIED", "supernode role");
    log_in(&site, &join).await.unwrap().logout(LogoutRequest::default()).await.unwrap();
    site.as_root(SetPasswordRequest { user: "root".into(), password: "another password".into() }).await.unwrap();
    let earlier = log_in(&site, &join).await.unwrap();

    assert_eq!(site.as_machine(again.clone()).await.unwrap().name, "host");
    assert_eq!(earlier.who_am_i(WhoAmIRequest {}).await.unwrap_err().code, "E_TOKEN_REVOKED");
    assert_refused(log_in(&site, &join).await.map(drop), "E_MACHINE_UNKNOWN", "replaced");
    assert_refused(site.as_machine(join).await, "E_JOIN_TOKEN", "already used");

    site.root = log_in(&site, &again).await.unwrap();
    site.as_root(RemoveMachineRequest { name: "HOST".into() }).await.unwrap();
    assert_eq!(site.as_root(WhoAmIRequest {}).await.unwrap_err().code, "E_TOKEN_REVOKED");
    assert_refused(log_in(&site, &again).await.map(drop), "E_MACHINE_UNKNOWN", "removed");
    assert_refused(site.as_machine(again).await, "E_JOIN_TOKEN", "already used");
    site.supernode.stop().await;
}
