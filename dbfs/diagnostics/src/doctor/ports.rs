//! Checks that a server can bind its configured addresses.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;

use super::finding::Finding;

/// An address at which a server listens.
pub(super) struct Port {
    pub(super) key: &'static str,
    pub(super) address: String,
}

/// Binds all `ports` at once, to detect two configuration keys that name the same port. `group` is the directory of the
/// server's Raft group, which is locked while the server runs. A gateway has no such directory.
pub(super) fn check(ports: &[Port], group: Option<&Path>) -> Vec<Finding> {
    let runs = |group: &Path| {
        File::open(group.join("lock")).is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
    };
    let configured = ports.iter().filter(|port| !port.address.is_empty());
    let bound: Vec<_> = configured.map(|port| (port, TcpListener::bind(&port.address))).collect();
    let judged = bound.iter().map(|(Port { key, address }, listener)| match listener {
        Ok(_) => Finding::ok(format!("{key} {address} is free")),
        Err(error) if error.kind() != ErrorKind::AddrInUse => Finding::problem(
            format!("cannot bind {key} {address}: {error}"),
            "use an address of this machine and a port of 1024 or higher",
        ),
        Err(_) if group.is_none() => Finding::hint(
            format!("{key} {address} is in use"),
            "this is normal while the gateway runs; otherwise `ss -ltnp` shows which program has the port",
        ),
        Err(_) if group.is_some_and(runs) => Finding::ok(format!("{key} {address} is in use, and the server runs")),
        Err(_) => Finding::problem(
            format!("{key} {address} is in use, and the server does not run"),
            "give each key a port of its own; `ss -ltnp` shows the ports of other programs",
        ),
    });
    judged.collect()
}

#[cfg(test)]
mod tests {
    use super::super::finding::State;
    use super::*;

    #[test]
    fn a_port_is_free_or_belongs_to_the_running_server() {
        let group = tempfile::tempdir().unwrap();
        let state =
            |address: &str| check(&[Port { key: "listen", address: address.to_owned() }], Some(group.path()))[0].state;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let taken = listener.local_addr().unwrap().to_string();
        assert_eq!(["127.0.0.1:0", &taken, "127.0.0.1"].map(state), [State::Ok, State::Problem, State::Problem]);
        let lock = File::create(group.path().join("lock")).unwrap();
        lock.lock().unwrap();
        assert_eq!(state(&taken), State::Ok);
    }
}
