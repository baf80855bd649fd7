//! The fuzz target of the file of `dbfs apply`.

use dbfs_tests::fuzz::{Target, run};

use super::desired::DesiredState;

const EXAMPLE: &str = "
users: [{name: ada, role: admin, quota: 500GiB, password_file: a, generate_password: true}]
buckets: [{name: projects, owner: ada, quota: none, copies: 3, cluster_ack: sync}]
groups: [{name: team, members: [ada]}]
grants:
  - {path: /projects/plans, group: team, rights: [list, read]}
  - {path: /projects, user: ada, rights: 'list,write'}
  - {path: /projects/site, everyone: true, rights: read}
keys: [{id: robot, user: ada, name: backup, path: /projects, rights: [read], secret_env: SECRET}]
";

#[test]
fn mutated_files_are_refused_or_have_valid_grants() {
    run(&[Target::parser("file of dbfs apply", [EXAMPLE], |bytes| {
        let Ok(desired) = DesiredState::parse(&String::from_utf8_lossy(bytes), "file") else { return false };
        assert!(desired.grants.iter().all(|grant| grant.key("file").is_ok()));
        true
    })]);
}
