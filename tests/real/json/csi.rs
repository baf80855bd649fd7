//! The processes of the CSI driver print only their log.

use dbfs_tests::{http_get, own_ports, signal, started_by, until};

use super::Contract;

impl Contract {
    pub(super) fn serve_volumes(&mut self) {
        let host = ["--node-name", "worker", "--state-dir", "VOLUMES"];
        let socket = ["--socket", "SOCKET"];
        for (verb, flags) in [("node", &[&host[..], &socket].concat()[..]), ("mounter", &host), ("controller", &socket)]
        {
            self.check_failure(&["csi", verb, "--metrics"], "");
            let probes = format!("127.0.0.1:{}", own_ports(1));
            let mut command = self.installation.command();
            command.args(["--json", "csi", verb, "--metrics", &probes]);
            command.args(flags.iter().map(|flag| self.expand_placeholder(flag)));
            command.env("DBFS_ENDPOINTS", &self.installation.processes[0].control);
            command.env("DBFS_CA", self.installation.data().join("ca/ca.pem"));
            command.envs([("DBFS_USER", "volumes"), ("DBFS_PASSWORD", "no such user")]);
            command.env("DBFS_CSI_KEY_SEED", "0123456789abcdef0123456789abcdef");
            let process = started_by("exec setpriv --pdeathsig KILL", &command).spawn().unwrap();
            until(&format!("the {verb} to serve"), || http_get(&probes, "/livez").is_ok());
            signal(process.id(), "TERM");
            let said = self.wait_for_exit(process, 0);
            assert!(said.iter().all(|value| value.get("log").is_some()), "{said:?}");
            self.succeeded.insert(format!("csi-{verb}"));
        }
    }
}
