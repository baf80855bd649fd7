//! Clients whose endpoint is a chunkserver, and permission checks on reads from a cache.

use std::io::Write;
use std::process::Stdio;

use common::error::Kind;
use common::ids::{AttemptId, ClusterId, NodeId};
use common::net::Network;
use common::time::Clock;
use common::tls::{self, Role};
use dbfs_tests::{Installation, Ran, eventually};
use proto::bulk::dial::{Dialer, Target};
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::GetRequest;
use proto::names::v1 as names;
use proto::names::v1::names_client::NamesClient;
use proto::overlay::v1 as wire;
use proto::overlay::v1::overlay_client::OverlayClient;

use super::{LENGTH, Overlay};

const FILE: &str = "/admin/file";

/// The CA certificate and the password in the profile of `dbfs up`.
fn credentials(installation: &Installation) -> (String, String) {
    let text = std::fs::read_to_string(installation.scratch().join("config/dbfs/profiles.json")).unwrap();
    let profiles: serde_json::Value = serde_json::from_str(&text).unwrap();
    let profile = profiles["profiles"].as_object().unwrap().values().next().unwrap();
    ["ca_pem", "password"].map(|field| profile[field].as_str().unwrap().to_owned()).into()
}

#[test]
#[ignore = "soak"]
fn profile_keeps_its_home_when_the_node_of_the_login_is_down() {
    let mut overlay = Overlay::start(2, 3, &[]);
    let (ca_pem, password) = credentials(&overlay.installation);
    let fingerprint = tls::fingerprint(&ca_pem).unwrap();
    let mut login = overlay.installation.command();
    login.args(["login", overlay.address("beta"), "--as", "beta", "-u", "admin", "--password-stdin"]);
    let mut child = login.args(["--ca-fingerprint", &fingerprint]).stdin(Stdio::piped()).spawn().unwrap();
    writeln!(child.stdin.take().unwrap(), "{password}").unwrap();
    let ran = Ran::from(child.wait_with_output().unwrap()).ok();
    assert!(ran.out.contains("home cluster beta") && !ran.err.contains("trusted"), "{}{}", ran.out, ran.err);

    let data_port = overlay.installation.process("beta-1").data.clone();
    assert!(overlay.run(&format!("--endpoints {data_port} list")).err.contains("not a control port"));

    overlay.upload("alpha", FILE, LENGTH);
    let home = |overlay: &Overlay| overlay.run(&format!("locate --json {FILE}")).ok().json()["home"].clone();
    overlay.installation.process("beta-1").kill();
    assert_eq!(home(&overlay), "beta");
    overlay.installation.kill("beta");
    assert_eq!(home(&overlay), serde_json::Value::Null, "reads are direct when the home cluster is down");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_chunk_needs_a_current_ticket_for_its_version() {
    let mut overlay = Overlay::start(2, 1, &[]);
    for path in [FILE, "/admin/same"] {
        overlay.seed = 0;
        overlay.upload("beta", path, 70_000);
    }
    overlay.download("alpha", FILE);
    overlay.wait_for_location("alpha", "/admin/same", ("beta", Some(1), false));

    let ((ca_pem, password), network) = (credentials(&overlay.installation), Network::tcp(None));
    let config = |alpn| tls::Reloadable::new(tls::client_config(&ca_pem, alpn).unwrap());
    let channel = |address, role| proto::control::connect(&network, address, &role, config(tls::ALPN_CONTROL)).unwrap();
    let mut supernode = NamesClient::new(channel(&overlay.installation.processes[0].control, Role::Supernode));
    let login = names::LoginRequest { user: "admin".to_owned(), password };
    let bearer = format!("Bearer {}", supernode.login(login).await.unwrap().into_inner().token);
    let mut ticket_of = async |path: &str| {
        let mut request = tonic::Request::new(names::ResolveRequest { path: path.to_owned(), ..Default::default() });
        request.metadata_mut().insert(proto::AUTHORIZATION_HEADER, bearer.parse().unwrap());
        supernode.resolve(request).await.unwrap().into_inner().ticket
    };
    let (ticket, other) = (ticket_of(FILE).await, ticket_of("/admin/same").await);
    let mut home = OverlayClient::new(channel(overlay.address("alpha"), Role::Chunkserver("alpha".to_owned())));
    let request = wire::GetRouteRequest { ticket: ticket.clone(), limit: 1, ..Default::default() };
    let manifest = home.get_route(request).await.unwrap().into_inner().manifest.unwrap();
    let (chunk, cluster) = (&manifest.chunks[0], ClusterId::try_from(manifest.cluster_id.as_ref()).unwrap());
    let dialer = Dialer::new(network.clone(), config(tls::ALPN_BULK), "alpha", cluster, None, Clock::real()).unwrap();
    let target = Target { node: NodeId::new(chunk.replicas[0].node_id), address: chunk.replicas[0].data.clone() };
    let get = async |ticket: &[u8], length| {
        let grant =
            wire::CacheRead { ticket: ticket.to_vec().into(), index: 0, ..wire::CacheRead::default() }.to_grant();
        let attempt = AttemptId::try_from(chunk.attempt.as_ref()).unwrap();
        let mut connection = dialer.connect(&target).await.unwrap();
        let mut get = connection.get(&GetRequest { grant, attempt, offset: 0, length, trace: None }).await.unwrap();
        get.next(&mut vec![0; DATA_BYTES_MAX]).await.map(drop).map_err(|error| error.kind())
    };

    assert_eq!(get(&ticket, 70_000).await, Ok(()));
    assert_eq!(get(&ticket, 70_001).await, Err(Kind::Invalid));
    assert_eq!(get(&other, 70_000).await, Err(Kind::Denied));
    let mut forged = ticket.to_vec();
    *forged.last_mut().unwrap() ^= 1;
    assert_eq!(get(&forged, 70_000).await, Err(Kind::Denied));
    overlay.run("user logout --yes admin").ok();
    eventually("the revocation to reach the node", async || get(&ticket, 70_000).await == Err(Kind::Denied)).await;
}
