//! Each kind of loss, applied to every kind of content. The files that are reported as lost must be exactly those that
//! cannot be read (P14).

mod mounts;
mod site;
mod sync_tools;

use dbfs_tests::{Installation, Shape, until};

use super::backups::{create, destroy, destroy_and_restore, restore};
use super::{CHUNKED, put, replicas, report};
use crate::gateway::web::Web;
use crate::settings::{DEAD_SOON, DROP_SOON, SCRUB_SOON, SMALL_SEGMENTS};
use crate::sharing::actor::Actor;
use crate::snapshots::leave_to_snapshots;
use site::{Names, Site, Stored, names};

const TWO_CLUSTERS: Shape = Shape { supernodes: 3, clusters: 2, nodes: 1 };
const ONE_NODE: Shape = Shape { clusters: 1, ..TWO_CLUSTERS };

/// Backs up between two fills, and restores cluster alpha. Returns the content that the backup lacks.
fn lose_later_files(site: &mut Site) -> Names {
    site.fill("before");
    create(&site.installation);
    site.fill("after");
    destroy_and_restore(&mut site.installation, "alpha");
    site.select(|item| item.path.contains("/after/") && item.stored != Stored::Inline)
}

/// Confirms the recovery without recovering later files, so that they stay lost.
fn give_up_recovery(site: &Site) {
    site.run("backup confirm --discard --yes").ok();
    until("the takeover", || site.installation.try_run(["tier", "take-over", "cold", "--force", "--yes"]));
    site.installation.wait_for_status("the confirmation", |it| it["backup"]["unconfirmed"][0].is_null());
}

#[test]
fn restored_cluster_reports_its_lost_files_until_they_are_replaced_or_written_off() {
    let Some(mut site) = Site::start(Shape::ONE_CLUSTER, &[]) else { return };
    let lost = lose_later_files(&mut site);
    site.assert_lost(&lost);
    assert_ne!(site.run("status --check").code, 0);
    assert!(site.run("doctor").out.contains("is lost"));
    let found = report(&site.installation);
    let listed = found["affected"].as_array().unwrap().len() + found["affected_others"].as_array().unwrap().len();
    assert_eq!(listed, lost.len(), "{found}");
    assert_eq!(names(site.run("replication status --files --json").ok().json()["files"].as_array().unwrap()), lost);
    let leader = site.installation.leader_of("names");
    until("the metric", || site.installation.metric(&leader, "dbfs_lost_versions") > 0.0);
    assert_every_interface_shows_the_loss(&site);

    assert!(site.run("heal write-off --yes").err.contains("E_RECOVERY_UNCONFIRMED"));
    give_up_recovery(&site);
    assert_ne!(site.run("status --check").code, 0);
    assert_repairs_replace_lost_files(&site);
    // The replaced versions are in the trash now, and still lost.
    site.write_off(&lost);
    let audit = site.run("audit --action heal.write-off").ok().out;
    assert!(audit.lines().any(|line| line.contains("/vault/after/locked") && line.ends_with(" locked")), "{audit}");
    site.installation.wait_until_healthy();

    site.assert_keys(false);
    site.installation.kill("alpha");
    let stores =
        site.installation.names("alpha").into_iter().map(|name| site.installation.data().join(name).join("data/kv"));
    stores.filter(|directory| directory.exists()).for_each(|directory| std::fs::remove_dir_all(directory).unwrap());
    site.installation.start_missing();
    site.assert_keys(true);
    until("a report without lost files", || site.reported().is_some_and(|lost| lost.is_empty()));
}

fn assert_every_interface_shows_the_loss(site: &Site) {
    for line in [
        "stat /admin/after/copy",
        "stat /admin/after/link",
        "list -l /admin/after/appended",
        "list -l /admin/after/multipart",
        "search -l /admin/after plain",
        "versions list /vault/after/versioned",
        "trash list /admin/after/deleted",
    ] {
        assert!(site.run(line).ok().out.contains("lost"), "{line}");
        assert!(site.run(&format!("{line} --json")).ok().out.replace(' ', "").contains("\"lost\":true"), "{line}");
        assert!(!site.run(&line.replace("after", "before")).ok().out.contains("lost"), "{line}");
    }
    let rest = Web::new(&site.installation.gateway_url(0)).with_key(&site.key);
    assert_eq!(rest.get("/api/v1/files/admin/after/plain").expect(410).json()["code"], "E_CONTENT_LOST");
    assert!(rest.get("/api/v1/list?path=/admin/after").expect(200).text().contains("\"lost\":true"));
    assert!(
        site.s3("admin").send("GET", "after/multipart", &[], b"").expect(403).text().contains("InvalidObjectState")
    );
    let objects = site.s3("admin").get("").text();
    for (key, is_lost) in [("after/plain", true), ("before/plain", false)] {
        let listing = objects.split("<Contents>").find(|object| object.contains(&format!("<Key>{key}<"))).unwrap();
        let size = std::fs::metadata(site.source(&format!("/admin/{key}"))).unwrap().len();
        assert!(listing.contains(&format!("<Size>{}<", size + u64::from(is_lost))), "{listing}");
        assert_eq!(listing.contains("<LastModified>1970-"), is_lost, "{listing}");
    }
    for line in ["cp /admin/after/plain /admin/before/plain", "mv --replace /admin/after/plain /vault/before/versioned"]
    {
        assert_eq!(site.run(line).code, 8, "{line}");
    }
}

fn assert_repairs_replace_lost_files(site: &Site) {
    let (local, plain) = (site.source("/admin/after"), site.source("/admin/after/plain"));
    let checked = site.run(&format!("check {plain} /admin/after/plain"));
    assert!(checked.code == 1 && checked.out.starts_with("lost"), "{checked:?}");
    std::fs::write(format!("{local}/only-here"), "kept").unwrap();
    assert_ne!(site.run(&format!("sync --down --delete --yes /admin/after {local}")).code, 0);
    assert!(["only-here", "plain"].iter().all(|name| std::path::Path::new(&local).join(name).exists()));

    site.run(&format!("update {} /admin/after/updated", site.source("/admin/after/updated"))).ok();
    site.run(&format!("sync --up {local} /admin/after")).ok();
    assert_eq!(site.run("cp --json /admin/after/plain /admin/after/copy").ok().json()["changed"], true);
    site.run(&format!("download -r /admin/after {local}-repaired")).ok();
    site.run(&format!("check {local}-repaired /admin/after")).ok();
}

/// Makes alpha store all new files.
fn pause_beta(installation: &Installation) {
    until("beta to be drained", || installation.try_run(["cluster", "drain", "beta", "--wait"]));
    installation.wait_for_status("beta to refuse files", |it| it["clusters"][1]["accepts_files"] == false);
}

#[test]
fn retirement_names_its_losses_first_and_keeps_tiered_files_unless_told_otherwise() {
    let Some(mut site) = Site::start(TWO_CLUSTERS, &[]) else { return };
    pause_beta(&site.installation);
    site.fill("all");
    let lost = site.select(|item| item.stored != Stored::Inline);
    site.run("cluster drain beta --cancel").ok();
    site.run("bucket create safe --clusters 2").ok();
    site.upload("/safe/replicated", CHUNKED, Stored::OnDisks);
    site.run("replication status --wait").ok();

    site.installation.kill("alpha");
    let planned =
        until("the preview", || site.installation.try_run(["cluster", "retire", "alpha", "-n", "--json"])).json();
    assert_eq!((names(planned["files"].as_array().unwrap()), &planned["tiered_files"]), (lost.clone(), &1.into()));
    assert_eq!(planned["stores"][0], "keys");
    until("an incomplete report", || site.run("heal status --files").ok().err.contains("it does not report"));
    assert_eq!(site.run("heal status --files").ok().out, "", "a cluster that is down is no loss");
    site.run("cluster retire alpha --yes").fails(6, "dbfs backup restore");
    until("the retirement", || site.installation.try_run(["cluster", "retire", "alpha", "--yes", "--discard-tiered"]));
    site.assert_lost(&lost);
    site.assert_keys(true);
    site.write_off(&lost);
}

#[test]
fn lost_files_of_a_snapshot_are_named_and_written_off_by_their_plain_path() {
    let mut installation = Installation::start(Shape { supernodes: 1, ..TWO_CLUSTERS });
    let admin = Actor::admin(&installation);
    pause_beta(&installation);
    for name in ["held", "trashed", "unchanged"] {
        put(&installation, name, CHUNKED);
    }
    admin.ok("cluster drain beta --cancel");
    admin.ok("snapshot create admin old");
    admin.ok("delete --yes /admin/trashed");
    leave_to_snapshots(&installation, "/admin/held", CHUNKED);
    installation.kill("alpha");
    let planned = until("the preview", || installation.try_run(["cluster", "retire", "alpha", "-n"]));
    assert!(planned.out.contains("/admin@old/held"), "{planned:?}");
    until("the retirement", || installation.try_run(["cluster", "retire", "alpha", "--yes"]));
    let lost = ["/admin/unchanged", "/admin/trashed", "/admin@old/held", "/admin@old/trashed"];
    until("the report", || admin.column("path", "heal status --files") == lost);
    assert_eq!(admin.rows("heal write-off --yes /admin")[0]["written_off"], lost.len());
    assert_eq!(admin.ok("list /admin@old"), "");
    installation.wait_for_status("the loss to end", |it| it["losses"]["versions"] == 0);
}

#[test]
#[ignore = "soak"]
fn lost_locked_version_blocks_a_drain_until_it_is_written_off() {
    let Some(mut site) = Site::start(TWO_CLUSTERS, &[]) else { return };
    pause_beta(&site.installation);
    site.run("kv drop --yes keys").ok();
    let lost = lose_later_files(&mut site);
    report(&site.installation);
    give_up_recovery(&site);
    site.run("cluster drain beta --cancel").ok();
    site.run("cluster drain alpha --wait").fails(8, "heal write-off");
    site.write_off(&lost);
    site.run("cluster drain alpha --wait").ok();
    site.assert_lost(&Names::new());
}

#[test]
#[ignore = "soak"]
fn restore_onto_empty_machines_loses_all_but_inline_and_tiered_files() {
    let Some(mut site) = Site::start(Shape::ONE_CLUSTER, DEAD_SOON) else { return };
    site.fill("all");
    create(&site.installation);
    site.installation.kill_all();
    for name in [site.installation.names("supernode"), site.installation.names("alpha")].concat() {
        std::fs::remove_dir_all(site.installation.data().join(name).join("data")).unwrap();
    }
    restore(&site.installation, &["--yes"]).ok();
    site.installation.start_missing();
    let lost = site.select(|item| item.stored == Stored::OnDisks);
    let found = report(&site.installation);
    let listed = found["affected"].as_array().unwrap().len() + found["affected_others"].as_array().unwrap().len();
    assert_eq!(listed, lost.len(), "{found}");
    site.assert_lost(&lost);
    site.assert_keys(true);
    give_up_recovery(&site);
    site.write_off(&lost);
}

#[test]
#[ignore = "soak"]
fn restored_supernodes_report_files_that_were_purged_after_the_backup() {
    let reclaim = [DROP_SOON, &[("DBFS__CHUNKSERVER__TIMINGS__MARK_UNDO_WINDOW", "500ms")]].concat();
    let Some(mut site) = Site::start(ONE_NODE, &reclaim) else { return };
    site.fill("all");
    create(&site.installation);
    site.run("delete -r --permanent --yes /admin/all").ok();
    site.run("trash empty --yes /admin").ok();
    // The bucket `vault` has three chunks, and the unfinished upload has one.
    until("the chunks to be dropped", || replicas(&site.installation) == 4.0);
    destroy(&mut site.installation, "supernode");
    restore(&site.installation, &["--yes"]).ok();
    site.installation.start_missing();
    let is_purged = |path: &str| path.starts_with("/admin/") && !path.ends_with("/unfinished");
    site.assert_lost(&site.select(|item| is_purged(&item.path) && item.stored != Stored::Inline));
}

#[test]
#[ignore = "soak"]
fn damaged_chunk_loses_every_version_that_shares_it() {
    let Some(mut site) = Site::start(ONE_NODE, &[SMALL_SEGMENTS, SCRUB_SOON].concat()) else { return };
    site.fill("all");
    site.installation.process("alpha-1").kill();
    for name in ["plain", "updated", "multipart", "folded"] {
        let content = std::fs::read(site.source(&format!("/admin/all/{name}"))).unwrap();
        crate::repair::damage(&site.installation, "alpha-1", &content[..4096]);
    }
    site.installation.start_missing();
    let is_damaged = |path: &str| path.starts_with("/admin/") && !path.ends_with("/unfinished");
    let lost = site.select(|item| is_damaged(&item.path) && item.stored != Stored::Inline);
    site.assert_lost(&lost);
    let end = site.run("download --range 3145728- /admin/all/updated -").ok();
    assert_eq!(end.out, "appended", "an intact range stays readable");
    site.write_off(&lost);
}
