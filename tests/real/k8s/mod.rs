//! The commands that run in pods, against a stand-in for the Kubernetes API.

mod api;
pub(crate) mod init;
pub(crate) mod restart;

use std::net::TcpListener;
use std::process::Command;

use dbfs_tests::{Ran, dbfs_binary};

#[test]
fn hint_in_a_pod_has_the_login_command() {
    let home = tempfile::tempdir().unwrap();
    let ca = home.path().join("ca.pem");
    std::fs::write(&ca, "").unwrap();
    let unused = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = unused.local_addr().unwrap().to_string();
    let login = format!("`kubectl -n files exec -it supernode-0 -- dbfs login {address} --user admin`");
    for (endpoints, hint) in [(address.as_str(), login.as_str()), ("", "use a supernode or csi-mounter pod")] {
        for arguments in ["status", "list /", "node ls", "whoami --profile other"] {
            let mut command = Command::new(dbfs_binary());
            command.env_clear().env("XDG_CONFIG_HOME", home.path()).env("DBFS_CA", &ca);
            command.env("DBFS_POD", "files/supernode-0").env("DBFS_ENDPOINTS", endpoints);
            let ran = Ran::of(command.args(arguments.split(' ')));
            assert!(ran.err.contains(hint) && !ran.err.contains("dbfs up"), "{arguments}: {}", ran.err);
        }
    }
}
