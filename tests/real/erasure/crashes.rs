//! All servers die at every step of a conversion. The file stays readable, and no record is leaked.

use common::fail::VARIABLE;
use dbfs_tests::{Role, until};

use super::{ErasureFixture, FILE, MIB};
use crate::fail_points::restart_all;

/// Converts to `code` until a node dies at `point`, and then kills the other servers. The file must be readable without
/// that node, and the conversion must finish when it returns.
fn crash_at(coded: &mut ErasureFixture, point: &str, code: &str) {
    eprintln!("converting to {code} with a crash at {point}");
    restart_all(&mut coded.installation, Role::Chunkserver, &[(VARIABLE, point)]);
    coded.set_policy(code);
    let victim = until(point, || coded.installation.processes.iter().find(|process| !process.is_running()));
    assert!(std::fs::read_to_string(&victim.log).unwrap().contains(&format!("fail point {point}:")));
    let others = coded.installation.processes.iter().map(|it| it.name.clone()).filter(|name| *name != victim.name);
    for name in others.collect::<Vec<_>>() {
        coded.installation.restart(&name, &[]);
    }
    for (path, content) in &coded.files {
        assert!(until(path, || coded.download(path)) == *content, "{path}");
    }
    coded.start_missing();
    coded.wait_until_stored_as(code);
    coded.wait_for_status("the conversion to end", |status| status["busy"] == false);
}

/// Each pair has a fail point of the conversion to fragments, and one of the conversion back.
fn crash_in_both_directions(points: &[(&str, &str)]) {
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, 2 * MIB + 70_001);
    coded.upload("/admin/small", 20_000);
    for (coding, reverting) in points {
        crash_at(&mut coded, coding, "2+1");
        crash_at(&mut coded, reverting, "off");
    }
    coded.assert_readable();
    coded.delete_all();
}

#[test]
#[ignore = "soak"]
fn death_at_every_commit_of_a_conversion_loses_and_leaks_nothing() {
    crash_in_both_directions(&[
        ("stripe.begun:before", "stripe.reverted:before"),
        ("stripe.begun:after", "stripe.reverted:after"),
        ("stripe.coded:before", "stripe.released:before"),
        ("stripe.coded:after", "stripe.released:after"),
    ]);
}

#[test]
#[ignore = "soak"]
fn death_at_every_disk_write_of_a_conversion_loses_and_leaks_nothing() {
    let points = [
        "stripe.computed",
        "replica.stored:before",
        "replica.stored:after",
        "replica.tombstoned:before",
        "replica.tombstoned:after",
    ];
    crash_in_both_directions(&points.map(|point| (point, point)));
}
