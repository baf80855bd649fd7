//! Clients fill all connection slots of a process. Old unauthenticated connections are evicted for new ones, and the
//! process can still open files and take part in its Raft group.

use std::io::Read;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use common::tls::{self, ALPN_CONTROL, Role as Certificate};
use dbfs_tests::{Installation, Role, Shape, until};

/// The limit of open files per process.
const DESCRIPTORS: u32 = 256;
/// A listener's connection slots per kind of connection, when the open-file limit is [`DESCRIPTORS`].
const PLACES: usize = 32;
const FLOOD_CONNECTIONS: usize = 100;
/// How long a client waits for the server's first bytes.
const PATIENCE: Duration = Duration::from_secs(20);

type Tls = rustls::StreamOwned<rustls::ClientConnection, TcpStream>;

/// Connects to `address` without a certificate. Returns the connection if it is served.
fn connect_anonymously(installation: &Installation, address: &str, certificate: &Certificate) -> Option<Tls> {
    let ca = std::fs::read_to_string(installation.data().join("ca/ca.pem")).unwrap();
    let config = Arc::new(tls::client_config(&ca, ALPN_CONTROL).unwrap());
    let name = tls::expected_name(certificate).unwrap();
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut tls = Tls::new(rustls::ClientConnection::new(config, name).unwrap(), stream);
    // The server begins with its HTTP/2 settings. A refused client reads the end of the stream, or an error.
    match tls.read(&mut [0]) {
        Ok(1..) => Some(tls),
        Ok(0) => None,
        Err(error) => {
            let is_late = matches!(error.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut);
            assert!(!is_late, "{address} neither serves nor refuses");
            None
        }
    }
}

/// Whether the server has kept the connection open.
fn is_open(tls: &mut Tls) -> bool {
    tls.sock.set_nonblocking(true).unwrap();
    loop {
        match tls.read(&mut [0; 256]) {
            Ok(0) => return false,
            Ok(_) => {}
            Err(error) => return error.kind() == std::io::ErrorKind::WouldBlock,
        }
    }
}

fn count_log_lines(installation: &Installation, name: &str, text: &str) -> usize {
    installation.log_of(name).lines().filter(|line| line.contains(text)).count()
}

/// The number of elections won by the other members of `member`'s group.
fn elections(installation: &Installation, member: &str) -> usize {
    let member = installation.find(member);
    let others = installation.processes.iter().filter(|one| one.cluster == member.cluster && one.name != member.name);
    others.map(|one| count_log_lines(installation, &one.name, "this member is now the leader")).sum()
}

#[test]
#[ignore = "soak"]
fn client_flood_does_not_cut_off_any_member_from_its_group() {
    let mut installation = Installation::start_limited(Shape::ONE_CLUSTER, DESCRIPTORS);
    installation.generate(3 << 20, 1);
    let source = installation.source();
    let (names, alpha) = (installation.leader_of("names"), installation.leader_of("alpha"));
    let other = |role: Role, leader: &str| {
        let mut all = installation.processes.iter();
        let found = all.find(|process| process.role == role && process.name != leader);
        let found = found.unwrap();
        (found.name.clone(), found.control.clone(), found.data.clone())
    };
    let (supernode, names_address, _) = other(Role::Supernode, &names);
    let (node, node_address, data_address) = other(Role::Chunkserver, &alpha);
    let flooded = [
        (&supernode, &names_address, Certificate::Supernode),
        (&node, &node_address, Certificate::Chunkserver("alpha".to_owned())),
    ];
    let mut flood = Vec::new();
    for (name, address, certificate) in &flooded {
        let mut served: Vec<Tls> = (0..FLOOD_CONNECTIONS)
            .map(|_| connect_anonymously(&installation, address, certificate).expect(name))
            .collect();
        until(&format!("the excess connections to be evicted at {name}"), || {
            let open = served.iter_mut().filter_map(|tls| is_open(tls).then_some(())).count();
            open <= PLACES
        });
        flood.extend(served);
    }
    // Uploads still work: nodes open files and reach each other.
    installation.run(["upload", &source, "/admin/during"]).ok();
    let silent: Vec<TcpStream> = (0..FLOOD_CONNECTIONS).map(|_| TcpStream::connect(&data_address).unwrap()).collect();
    // The next leader needs the vote of the flooded member, over a new connection.
    for (old, (flooded, ..)) in [&names, &alpha].into_iter().zip(&flooded) {
        let before = elections(&installation, old);
        installation.process(old).kill();
        until(&format!("a leader other than {old}"), || elections(&installation, old) > before);
        until(&format!("{flooded} to follow"), || {
            assert_eq!(installation.probe(flooded, "/livez"), 200);
            installation.probe(flooded, "/quorumz") == 200
        });
        // The warning is logged once per listener.
        assert!((1..=2).contains(&count_log_lines(&installation, flooded, "connection limit reached")), "{flooded}");
    }
    drop((flood, silent));
    for (name, address, certificate) in &flooded {
        until(&format!("{name} to serve again"), || connect_anonymously(&installation, address, certificate));
    }
    installation.restart(&names, &[]);
    installation.restart(&alpha, &[]);
    installation.wait_until_healthy();
    installation.run(["download", "/admin/during", "-"]).ok();
}
