//! Tests salvage when chunks or metadata are damaged or missing.

use super::stopped::{StoppedInstallation, expected_file, files_in, pre_release_files};

#[test]
fn intact_parts_of_damaged_copies_are_combined() {
    let stopped = StoppedInstallation::pre_release();
    stopped.remove(&["alpha-", "/group/"]);
    stopped.remove(&["data/", "identity"]);
    // Damage both replicas of each file: `large` in different blocks, `packed` in the headers, `report` in the
    // trailers.
    stopped.damage("large", [100, 4_000_000]);
    stopped.damage("packed", [-400, -400]);
    stopped.damage("report", [73_728 + 20, 73_728 + 20]);
    assert_eq!(stopped.salvage(0).0, pre_release_files());
}

#[test]
fn unverifiable_files_are_listed_and_not_written() {
    let stopped = StoppedInstallation::pre_release();
    stopped.damage("large", [4_000_000, 4_000_001]);
    // With no usable trailers, only the file's digest reveals the damage.
    stopped.damage("packed", [50, 50]);
    stopped.damage("packed", [120, 120]);
    let (files, ran) = stopped.salvage(9);
    let mut expected = pre_release_files();
    for path in ["admin/large", "admin/after/packed"] {
        assert!(ran.out.contains(&format!("not salvaged: /{path}: ")), "{}", ran.out);
        expected.remove(path);
    }
    assert_eq!(files, expected);
    assert_eq!(stopped.run("salvage -n data --to out").code, 9);
}

#[test]
fn lagging_tables_are_completed_from_the_log_of_another_member() {
    let stopped = StoppedInstallation::pre_release();
    stopped.remove(&["supernode-1"]);
    stopped.remove(&["supernode-2", "state-"]);
    let (files, ran) = stopped.salvage(0);
    assert_eq!(files, pre_release_files());
    assert!(!ran.err.contains("warning"), "{}", ran.err);

    stopped.remove(&["supernode-2"]);
    let ran = stopped.run("salvage data --to out");
    assert!(ran.err.contains("1 of 3 supernodes"), "{}", ran.err);
    assert_eq!(stopped.path("out/lost+found/ann/report").metadata().unwrap().len(), 70_000);
}

#[test]
fn files_without_names_go_to_lost_and_found() {
    let stopped = StoppedInstallation::pre_release();
    for removed in ["supernode-", "/group/"] {
        stopped.remove(&[removed]);
        let (files, _) = stopped.salvage(9);
        assert!(files.keys().all(|path| path.starts_with("lost+found/")), "{files:?}");
        for (path, digest) in
            [expected_file("admin/before/packed", "packed", 100), expected_file("ann/report", "report", 70_000)]
        {
            assert_eq!(files[&format!("lost+found/{path}")], digest);
        }
    }
}

#[test]
#[ignore = "soak"]
fn damaged_page_of_the_only_tables_causes_no_silent_loss() {
    let stopped = StoppedInstallation::from_fixture("7d5f1f6.tar.gz");
    let (all, _) = stopped.salvage(0);
    stopped.remove(&["log.db"]);
    stopped.remove(&["supernode-2"]);
    stopped.remove(&["supernode-3"]);
    let state = stopped.path("data/supernode-1/data/state-1.db");
    let intact = std::fs::read(&state).unwrap();
    let mut partial = 0;
    for at in (2000..intact.len()).step_by(4096) {
        let mut bytes = intact.clone();
        bytes[at] ^= 1;
        std::fs::write(&state, bytes).unwrap();
        let ran = stopped.run(&format!("salvage data --to {at}"));
        let files = files_in(&stopped.path(&at.to_string()));
        assert!(ran.code == 9 || (ran.code == 0 && files == all), "byte {at}: {}{}", ran.out, ran.err);
        assert!(
            files.iter().all(|(path, digest)| path.starts_with("lost+found/") || all[path] == *digest),
            "byte {at}"
        );
        assert!(files.values().any(|digest| *digest == all["admin/kept/70000"]), "byte {at}: {}", ran.out);
        partial += u32::from(ran.code == 9);
    }
    assert!(partial > 0);
}
