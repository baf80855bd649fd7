//! `dbfs salvage` reads every stored format, writes only verified files, and never changes its sources.

mod damage;
mod erasure;
mod history;
mod locks;
mod migration;
mod stopped;
mod store;
mod unreadable;
mod versions;

use std::process::Command;

use dbfs_tests::{Installation, Ran, Shape, until, write_generated};

use crate::edits_fixture;
use crate::history_fixture;
use crate::team_fixture;
use crate::tier::fixture::{MOVED, OBJECTS};
use crate::upgrade::{
    CACHED, CACHED_BYTES, CODED, CODED_DIGEST_FILE, HELD, HELD_DIGEST_FILE, LENGTHS, MINIMAL, SMALL_BYTES, SMALL_FILES,
    UPDATED, UPDATED_DIGEST_FILE, released_fixtures,
};
use stopped::{Files, StoppedInstallation, expected_file, files_in, pre_release_files};

#[test]
fn every_released_format_is_salvaged() {
    for archive in released_fixtures() {
        let name = archive.file_name().unwrap().to_str().unwrap();
        let stopped = StoppedInstallation::from_fixture(name);
        let digest = |length, seed| write_generated(&stopped.path("source"), length, seed);
        let mut expected = Files::from(LENGTHS.map(|length| (format!("admin/kept/{length}"), digest(length, length))));
        if name != MINIMAL {
            expected
                .extend((0..SMALL_FILES).map(|number| (format!("admin/small/{number}"), digest(SMALL_BYTES, number))));
        }
        if stopped.path("data").join(history_fixture::IDS_FILE).exists() {
            expected.extend(history::current_files());
        }
        if stopped.path("data").join(edits_fixture::CURSOR_FILE).exists() {
            expected.extend(edits_fixture::current());
        }
        if stopped.path("data").join(team_fixture::MARKER_FILE).exists() {
            expected.extend(team_fixture::current());
        }
        for (path, file) in [(UPDATED, UPDATED_DIGEST_FILE), (HELD, HELD_DIGEST_FILE), (CODED, CODED_DIGEST_FILE)] {
            let recorded = std::fs::read_to_string(stopped.path("data").join(file));
            expected.extend(recorded.map(|digest| (path[1..].to_owned(), digest)));
        }
        // The fixture's S3 server no longer exists, so its moved file is reported as not salvaged.
        let has_tier = stopped.path("data").join(OBJECTS).exists();
        if has_tier {
            expected.insert(CACHED[1..].to_owned(), digest(CACHED_BYTES, 1));
            let ran = stopped.run("salvage -n data --no-tiers --to out");
            assert!(ran.out.contains(&format!("{MOVED}: tier cold is not available")), "{name}: {ran:?}");
        }
        let code = if has_tier { 9 } else { 0 };
        assert_eq!(stopped.salvage(code).0, expected, "{name}");
        stopped.remove(&["state-"]);
        assert_eq!(stopped.salvage(code).0, expected, "{name}, from its logs alone");
    }
}

#[test]
fn second_run_completes_the_first_and_replaces_nothing() {
    let stopped = StoppedInstallation::pre_release();
    assert!(stopped.run("salvage -n data --to out").ok().out.starts_with("would salvage 4 files"));
    assert!(!stopped.path("out").exists());
    stopped.run("salvage data --to out").ok();
    let mut expected = pre_release_files();
    assert_eq!(files_in(&stopped.path("out")), expected);
    assert!(stopped.path("out/admin/hollow").is_dir());

    std::fs::remove_file(stopped.path("out/admin/large")).unwrap();
    std::fs::write(stopped.path("out/admin/after/packed"), "mine\n".repeat(20)).unwrap();
    let ran = stopped.run("salvage data --trash --to out");
    assert!(ran.code == 9 && ran.out.contains("not salvaged: /admin/after/packed"), "{}", ran.out);
    expected.extend([
        expected_file("admin/after/packed", "mine", 100),
        expected_file(".trash/1/ann/report", "draft", 300),
        expected_file(".trash/2/ann/old/sub/deleted", "deleted", 200),
    ]);
    assert_eq!(files_in(&stopped.path("out")), expected);
}

#[test]
fn salvaged_entries_get_at_most_their_stored_modes() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let scratch = installation.scratch().to_owned();
    let shell = |script| Ran::of(Command::new("sh").args(["-ec", script]).current_dir(&scratch));
    shell("mkdir -p s/home s/ro s/kept out/admin/s/kept; chmod 755 out/admin/s/kept").ok();
    shell("cd s; touch key home/f home/gone kept/f; chmod 400 key; chmod 700 home kept; chmod 500 ro").ok();
    installation.run(["upload", "-r", "--preserve", scratch.join("s").to_str().unwrap(), "/admin/s"]).ok();
    installation.run(["delete", "/admin/s/home/gone"]).ok();
    installation.kill_all();
    let arguments = ["salvage".into(), installation.data(), "--trash".into(), "--to".into(), scratch.join("out")];
    installation.caller().run(arguments).ok();
    let modes = shell("cd out/admin/s; stat -c %a key home ro kept kept/f ../../.trash").ok().out;
    assert_eq!(modes, "400\n700\n500\n755\n600\n700\n");
}

#[test]
fn bad_arguments_are_refused_before_anything_is_written() {
    let (stopped, other) = (StoppedInstallation::pre_release(), StoppedInstallation::from_fixture("0.1.0.tar.gz"));
    std::os::unix::fs::symlink("data/alpha-1", stopped.path("link")).unwrap();
    std::os::unix::fs::symlink(other.path("data"), stopped.path("other")).unwrap();
    for (arguments, code) in [
        ("data missing --to out", 3),
        ("data/ca --to out", 3),
        ("data other --to out", 2),
        ("data --to data/out", 2),
        ("data --to out/../link/out", 2),
        ("data --to other/admin.password", 2),
        ("data --to local:/admin", 2),
    ] {
        let ran = stopped.run(&format!("salvage {arguments}"));
        assert_eq!(ran.code, code, "{arguments}: {}", ran.err);
        assert!(!stopped.path("out").exists(), "{arguments}");
    }
}

#[test]
fn killed_installation_is_salvaged_from_one_of_two_clusters() {
    let settings = [("DBFS__SUPERNODE__LIMITS__CHUNK_BYTES", "1MiB")];
    let mut installation = Installation::start_with(Shape { supernodes: 1, clusters: 2, nodes: 1 }, &settings);
    let data = installation.data();
    let (caller, scratch) = (installation.caller(), installation.scratch().to_owned());
    let salvage = |cluster: &str| {
        let (names, chunks) = (data.join("supernode-1"), data.join(cluster).join("data/chunks"));
        caller.run(["salvage".into(), names, chunks, "--to".into(), scratch.join(cluster)])
    };
    assert_eq!(salvage("alpha-1").code, 6, "the installation is still running");
    until("the bucket to be replicated", || {
        installation.try_run(["bucket", "set", "admin", "--clusters", "2", "--cluster-ack", "sync"])
    });
    let expected =
        Files::from([2 << 20, (3 << 20) + 5, 20_000].map(|length| {
            (format!("admin/{length}"), installation.upload(&format!("/admin/{length}"), length, length))
        }));
    installation.kill_all();
    for node in ["alpha-1", "beta-1"] {
        salvage(node).ok();
        assert_eq!(files_in(&scratch.join(node)), expected, "{node}");
    }
}
