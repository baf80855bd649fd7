//! The JSON output of the commands that need an S3 server. Their failures are in `rows.rs`.

use dbfs_tests::{Installation, S3Server, Shape, until, write_generated};

use super::Contract;

/// The commands that succeed only in this module's test.
pub(super) const COMMANDS: [&str; 8] =
    ["tier-add", "tier-list", "tier-status", "tier-verify", "tier-take-over", "tier-remove", "backup-fetch", "import"];

#[test]
fn tier_commands_print_json_as_documented() {
    let Some(s3) = S3Server::start() else { return };
    let schedule = [("DBFS__SUPERNODE__BACKUP__INTERVAL", "5s"), ("DBFS__SUPERNODE__BACKUP__TIER", "backups")];
    let mut contract =
        Contract::new(Installation::start_with(Shape { supernodes: 1, clusters: 1, nodes: 1 }, &schedule));
    write_generated(&contract.installation.scratch().join("FILE"), 1 << 20, 1);
    let flags = s3.flags();
    let with_s3 = |command: &'static str| Vec::from_iter(command.split(' ').chain(flags.iter().map(String::as_str)));

    contract.check_success("tier --dry-run", &with_s3("tier add -n backups"));
    contract.check_success("tier add", &with_s3("tier add backups"));
    contract.check_success("tier add", &with_s3("tier add cold --prefix cold"));
    for (section, command) in [
        ("upload", "upload FILE /admin/f"),
        ("bucket list", "bucket set admin --tier cold --tier-mode move"),
        ("tier status", "tier status cold --wait"),
        ("placement", "placement /admin/f"),
        ("tier verify", "tier verify cold"),
        ("tier take-over", "tier take-over cold"),
        ("tier status", "tier list"),
        ("status", "status"),
        ("tier --dry-run", "tier remove -n cold"),
        ("tier remove", "tier remove --yes --no-wait cold"),
    ] {
        contract.check_success(section, &Vec::from_iter(command.split(' ')));
    }
    let fetch = with_s3("backup fetch FETCHED");
    until("a backup in the tier", || (contract.run(&fetch).code == 0).then_some(()));
    contract.check_success("backup list", &fetch);
    let source = format!("s3://{}", S3Server::BUCKET);
    contract.check_success("import", &["import", &source, "/imported", "--endpoint-url", &s3.endpoint()]);

    assert!(COMMANDS.into_iter().all(|command| contract.succeeded.contains(command)), "{:?}", contract.succeeded);
}
