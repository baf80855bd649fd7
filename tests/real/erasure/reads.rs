//! Every interface reads coded files, and so does a client that predates erasure coding.

use std::ops::Range;

use common::ids::{AttemptId, ClusterId, NodeId};
use common::net::Network;
use common::time::Clock;
use common::tls::Role;
use dbfs_tests::{Installation, until};
use proto::bulk::dial::{Dialer, Target};
use proto::bulk::frame::DATA_BYTES_MAX;
use proto::bulk::message::GetRequest;
use proto::files::v1::GetManifestRequest;
use proto::files::v1::files_client::FilesClient;
use proto::names::v1::ResolveRequest;
use proto::names::v1::names_client::NamesClient;

use super::{ErasureFixture, FILE, LENGTH, MIB, shape};
use crate::clients::connect;
use crate::gateway::web::Web;
use crate::interfaces::s3::S3;
use crate::mount::Mode;
use crate::mount::driver::{Driver, READ, block_on};
use crate::rights::callers::Caller;
use crate::rights::calls::login;

/// Inside a cell; across cells, rows and chunks; and the last byte, which padding follows.
const RANGES: [Range<usize>; 5] =
    [70_001..70_100, MIB - 3..MIB + 70_000, 2 * MIB - 1..2 * MIB + 1, 4 * MIB - 65..LENGTH - 9, LENGTH - 1..LENGTH];

#[test]
fn every_interface_reads_ranges_with_and_without_a_dead_node() {
    let mut coded = ErasureFixture::start_with(shape(3), 1, &[]);
    coded.run("bucket set admin --erasure 4+2").refuses("6 nodes");
    coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    check_interfaces(&coded);

    let leader = coded.installation.leader_of("alpha");
    let victim = coded.stripe(FILE).into_iter().find(|node| *node != leader).unwrap();
    coded.installation.process(&victim).kill();
    check_interfaces(&coded);
}

fn check_interfaces(coded: &ErasureFixture) {
    let (installation, content) = (&coded.installation, &coded.files[FILE]);
    let key = coded.run("key create --json --path /admin").ok().json();
    let web = Web::new(&installation.gateway_url(0)).with_key(&key);
    let s3 = S3::new(&installation.s3_url(0), "admin", &key);
    let client = block_on(connect(installation));
    let mount = Driver::attach(&client, "/admin".parse().unwrap(), Mode::Shared, |_| {}).unwrap();
    let file = mount.open("file", READ).unwrap();
    for range in RANGES {
        let bounds = format!("{}-{}", range.start, range.end - 1);
        let header = format!("bytes={bounds}");
        for (interface, read) in [
            ("CLI", coded.download(&format!("--range {bounds} {FILE}")).unwrap()),
            ("REST", web.with("range", &header).get("/api/v1/files/admin/file").expect(206).body),
            ("WebDAV", web.with("range", &header).get("/dav/admin/file").expect(206).body),
            ("S3", s3.send("GET", "file", &[("range", header)], b"").expect(206).body),
            ("mount", file.read_at(range.start, range.len()).unwrap()),
        ] {
            assert!(read == content[range.clone()], "{bounds} through {interface}");
        }
    }
    file.close().unwrap();
    coded.assert_readable();
    assert!(s3.get("file").body == *content && mount.read("file").unwrap() == *content);
    for range in RANGES.into_iter().chain(std::iter::once(0..LENGTH)) {
        let read = until("an old client's read", || block_on(read_as_old_client(installation, &range)));
        assert!(read == content[range.clone()], "{range:?}");
    }
}

/// Asks for a manifest without fragments, and reads each chunk from the first listed node that runs.
async fn read_as_old_client(installation: &Installation, range: &Range<usize>) -> anyhow::Result<Vec<u8>> {
    let mut caller = Caller::client(installation, "admin", &[]);
    let mut names = NamesClient::new(caller.channel(&installation.processes[0].control, &Role::Supernode));
    caller.token = names.login(login("admin", &installation.admin_password())).await?.into_inner().token;
    let request = caller.request(ResolveRequest { path: FILE.to_owned(), ..Default::default() });
    let resolved = names.resolve(request).await?.into_inner();

    let leader = installation.find(&installation.leader_of("alpha"));
    let mut files = FilesClient::new(caller.channel(&leader.control, &Role::Chunkserver("alpha".to_owned())));
    let (ticket, version) = (resolved.ticket, resolved.entry.unwrap().version);
    let manifest = files.get_manifest(GetManifestRequest { ticket, version, ..Default::default() }).await?.into_inner();

    let cluster = ClusterId::try_from(manifest.cluster_id.as_ref()).unwrap();
    let dialer = Dialer::new(Network::tcp(None), caller.bulk, "alpha", cluster, None, Clock::real()).unwrap();
    let (mut content, mut buffer) = (Vec::new(), vec![0; DATA_BYTES_MAX]);
    for (chunk, start) in manifest.chunks.iter().zip([0, 4 * MIB]) {
        assert!(chunk.fragments.is_empty());
        let wanted = range.start.saturating_sub(start)..range.end.saturating_sub(start).min(4 * MIB);
        if wanted.is_empty() {
            continue;
        }
        let replica = chunk.replicas.iter().find(|replica| installation.find(&replica.node).is_running()).unwrap();
        let target = Target { node: NodeId::new(replica.node_id), address: replica.data.clone() };
        let request = GetRequest {
            grant: replica.grant.to_vec(),
            attempt: AttemptId::try_from(chunk.attempt.as_ref()).unwrap(),
            offset: wanted.start as u64,
            length: wanted.len() as u64,
            trace: None,
        };
        let mut connection = dialer.connect(&target).await?;
        let mut reading = connection.get(&request).await?;
        while let Some(received) = reading.next(&mut buffer).await? {
            let within = |offset: usize| offset.saturating_sub(received.offset as usize).min(received.length);
            content.extend_from_slice(&buffer[within(wanted.start)..within(wanted.end)]);
        }
    }
    Ok(content)
}
