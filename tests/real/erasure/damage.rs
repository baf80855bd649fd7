//! Corrupt fragments are never served, and are rebuilt (P5). A stripe with too few fragments is reported (P14).

use dbfs_tests::until;
use serde_json::Value;

use super::{ErasureFixture, FILE, LENGTH, MIB};
use crate::repair::damage;
use crate::settings::DEAD_SOON;

/// Flips a bit in the data fragment that holds byte `offset` of the first chunk of `path`. K must be 2.
fn corrupt(coded: &ErasureFixture, stripe: &[String], path: &str, offset: usize) {
    damage(&coded.installation, &stripe[offset / MIB % 2], &coded.files[path][offset..offset + 4096]);
}

/// Checks that `scrub status` lists a repaired record of [`FILE`] on `node`.
fn check_repaired(coded: &ErasureFixture, node: &str) -> Result<(), String> {
    let found = coded.retry("scrub status --json").json()["scrub"]["damaged_copies"].take();
    let is_meant = |it: &Value| it["state"] == "repaired" && it["path"] == FILE && it["node"] == node;
    if found.as_array().unwrap().iter().any(is_meant) { Ok(()) } else { Err(found.to_string()) }
}

#[test]
fn corrupt_fragments_are_found_by_reads_and_scrubbing_and_rebuilt() {
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    let stripe = coded.stripe(FILE);

    coded.run("scrub pause").ok();
    corrupt(&coded, &stripe, FILE, 2 * MIB);
    // A read avoids a slow node, and then does not see the damage.
    until("a read to cause a repair", || {
        coded.assert_readable();
        check_repaired(&coded, &stripe[0])
    });

    // The same row is damaged again, so this repair needs the fragment that the first one has built.
    corrupt(&coded, &stripe, FILE, 3 * MIB);
    coded.run("scrub start").ok();
    until("scrubbing to cause a repair", || check_repaired(&coded, &stripe[1]));
    coded.convert("off");
    coded.assert_readable();
}

#[test]
#[ignore = "soak"]
fn more_than_m_fragments_with_damage_in_different_blocks_are_combined() {
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, LENGTH);
    coded.convert("2+1");
    let stripe = coded.stripe(FILE);
    coded.run("heal pause").ok();
    [0, MIB + MIB / 2].into_iter().for_each(|offset| corrupt(&coded, &stripe, FILE, offset));
    coded.assert_readable();
    coded.run("scrub start").ok();
    until("both fragments to be reported", || coded.stripe(FILE).len() == 1);
    coded.assert_readable();

    coded.run("heal start").ok();
    until("both repairs", || stripe[..2].iter().try_for_each(|node| check_repaired(&coded, node)));
    coded.wait_until_stored_as("2+1");
    coded.installation.process(&stripe[2]).kill();
    coded.assert_readable();
}

/// Waits until [`FILE`] is the only unreadable file, and has this `cause`.
fn wait_for_report(coded: &ErasureFixture, cause: &str) {
    until(&format!("the file to be reported as {cause}"), || {
        let ran = coded.retry("heal status --files --json");
        let only: Value = serde_json::from_str(&ran.out).unwrap_or_default();
        let is_reported = only["path"] == FILE && only["cause"] == cause && only["lost"] == (cause != "offline");
        if is_reported { Ok(()) } else { Err(ran) }
    });
}

fn write_off(coded: &mut ErasureFixture) {
    wait_for_report(coded, "damaged");
    coded.download(FILE).map(drop).unwrap_err().fails(8, "E_CONTENT_LOST");
    assert_eq!(coded.run("heal write-off --yes --json").ok().json()["written_off"], 1);
    coded.files.remove(FILE);
    coded.wait_until_stored_as("2+1");
}

#[test]
#[ignore = "soak"]
fn file_with_one_block_damaged_in_more_than_m_fragments_is_reported_and_written_off() {
    let mut coded = ErasureFixture::start(3, &[]);
    coded.upload(FILE, LENGTH);
    coded.upload("/admin/intact", 70_000);
    coded.convert("2+1");
    let stripe = coded.stripe(FILE);
    coded.run("heal pause").ok();
    [0, MIB].into_iter().for_each(|offset| corrupt(&coded, &stripe, FILE, offset));
    coded.run("heal start").ok();
    coded.run("scrub start").ok();
    write_off(&mut coded);
    coded.assert_readable();
    coded.installation.wait_until_healthy();
}

#[test]
#[ignore = "soak"]
fn file_on_more_than_m_destroyed_nodes_is_reported_and_written_off() {
    let mut coded = ErasureFixture::start(5, DEAD_SOON);
    coded.upload(FILE, 70_000);
    coded.convert("2+1");
    let victims = &coded.stripe(FILE)[1..];
    victims.iter().for_each(|node| coded.installation.wipe(node));
    wait_for_report(&coded, "offline");
    for node in victims {
        coded.retry(&format!("node decommission --force --yes {node}"));
    }
    coded.run("heal start --force").ok();
    write_off(&mut coded);
}
