//! Full file systems: a node's disk that another program fills, and supernodes' disks that small files fill.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use dbfs_tests::{Installation, Ran, Shape, skip, until};

const SMALL: [(&str, &str); 2] =
    [("DBFS__CHUNKSERVER__STORE__SEGMENT_BYTES", "16MiB"), ("DBFS__CHUNKSERVER__STORE__RESERVE_BYTES", "16MiB")];

/// A small file system in memory, unmounted when it is dropped.
pub(crate) struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a tmpfs of `size` at the directory `at`. Returns `None` if this process may not mount.
    pub(crate) fn mount(at: PathBuf, size: &str) -> Option<Self> {
        let options = format!("size={size},mode=700");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(&at).status();
        if !mounted.is_ok_and(|status| status.success()) {
            skip("a full disk needs the right to mount a tmpfs: run the test as root");
            return None;
        }
        Some(Self(at))
    }

    /// Restarts `node` with a 256 MiB tmpfs as its only disk. Returns `None` if this process may not mount.
    pub(crate) fn mount_for_node(installation: &mut Installation, node: &str) -> Option<Self> {
        let at = installation.scratch().join("small");
        std::fs::create_dir(&at).unwrap();
        let disk = Self::mount(at, "256m")?;
        let directories = format!(r#"[{{"path": "{}/chunks"}}]"#, disk.0.display());
        installation.restart(node, &[SMALL[0], SMALL[1], ("DBFS__CHUNKSERVER__STORE__DIRECTORIES", &directories)]);
        installation.wait_until_healthy();
        Some(disk)
    }

    /// Moves the data directory of `supernode` to a 90 MiB tmpfs. Returns `None` if this process may not mount.
    fn mount_for_supernode(installation: &mut Installation, supernode: &str) -> Option<Self> {
        let (data, saved) = (installation.data().join(supernode).join("data"), installation.scratch().join(supernode));
        installation.process(supernode).kill();
        Ran::of(Command::new("mv").arg(&data).arg(&saved)).ok();
        std::fs::create_dir(&data).unwrap();
        let disk = Self::mount(data, "90m")?;
        Ran::of(Command::new("cp").arg("-a").arg(saved.join(".")).arg(&disk.0)).ok();
        installation.restart(supernode, &[]);
        Some(disk)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
fn a_full_disk_takes_no_chunks_until_there_is_room() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &SMALL);
    let Some(disk) = SmallDisk::mount_for_node(&mut installation, "alpha-3") else {
        return;
    };
    let digest = installation.generate(5 << 20, 1);
    let upload = |path: &str| drop(installation.run(["upload", &installation.source(), path]).ok());
    let copies = || installation.node("alpha-3")?["copies"].as_u64();
    // A disk this small gets about one chunk in 30.
    let many = installation.generate_directory("many", 32, |_| 40_000);
    let upload_many = || drop(installation.run(["upload", "-r", many.to_str().unwrap(), "/admin/many"]).ok());
    until("the small disk to have a copy", || {
        upload_many();
        copies().filter(|count| *count > 0)
    });

    let filler = disk.0.join("filler");
    fill(&filler);
    // Other nodes store the chunks that this node refuses, even before the leader knows that the disk is full.
    (0..6).for_each(|number| upload(&format!("/admin/{number}")));
    until("the status to report the full disk", || {
        installation.run(["status"]).out.contains("alpha-3 takes no new data")
    });
    // Check placements, not the node's copy count: rebalancing moves copies off a full disk.
    upload_many();
    for number in 0..32 {
        let placement = installation.run(["placement", "--json", &format!("/admin/many/{number}")]).ok().json();
        let holders = placement["chunks"][0]["copies"].as_array().unwrap();
        assert!(holders.len() == 2 && holders.iter().all(|copy| copy["name"] != "alpha-3"), "{placement}");
    }
    let before = copies();
    // A deletion needs no room.
    installation.run(["delete", "/admin/0"]).ok();

    std::fs::remove_file(&filler).unwrap();
    installation.wait_until_healthy();
    until("the disk to be used again", || {
        upload_many();
        copies() > before
    });
    installation.assert_download("/admin/1", &digest);
}

#[test]
#[ignore = "soak"]
fn directories_on_one_file_system_count_its_space_once() {
    let mut installation = Installation::with_one_supernode(Shape::ONE_CLUSTER, &SMALL);
    let Some(disk) = SmallDisk::mount_for_node(&mut installation, "alpha-3") else {
        return;
    };
    let directories = format!(r#"[{{"path": "{0}/one"}}, {{"path": "{0}/two"}}]"#, disk.0.display());
    installation.restart("alpha-2", &[SMALL[0], SMALL[1], ("DBFS__CHUNKSERVER__STORE__DIRECTORIES", &directories)]);
    until("the node and the cluster to count the small file system once", || {
        let status = installation.status()?;
        let cluster = &status["clusters"][0];
        let capacity = |of: &serde_json::Value| of["load"]["capacity_bytes"].as_u64();
        let (first, second) = (capacity(&cluster["nodes"][0])?, capacity(&cluster["nodes"][1])?);
        let is_live = cluster["nodes"].as_array()?.iter().all(|node| node["state"] == "live");
        (is_live && second == 256 << 20 && capacity(cluster)? == first + second).then_some(())
    });
}

#[test]
#[ignore = "soak"]
fn deleting_small_files_frees_a_full_metadata_disk() {
    let reserve = ("DBFS__SUPERNODE__LIMITS__DISK_RESERVE_BYTES", "32MiB");
    let mut installation = Installation::start_with(Shape { supernodes: 3, clusters: 1, nodes: 2 }, &[reserve]);
    // The group would go on if only one of its disks were full.
    let disks = ["supernode-1", "supernode-2"].map(|name| SmallDisk::mount_for_supernode(&mut installation, name));
    let [Some(disk), Some(_)] = &disks else {
        return;
    };
    let data = disk.path();

    let source = installation.generate_directory("source", 250, |_| 16_000);
    let upload = |to: &str| installation.run(["upload", "-r", source.to_str().unwrap(), to]);
    // Filling the disk takes minutes on a busy machine, so this loop is limited by size instead of by a timeout.
    let mut round = (1..=25).find(|round| upload(&format!("/admin/small/{round}")).err.contains("E_NO_SPACE")).unwrap();
    until("the disk to stay full and the status to report it", || {
        round += 1;
        let refused = upload(&format!("/admin/small/{round}")).err.contains("E_NO_SPACE");
        let status = installation.run(["status", "--check"]);
        refused && state_size_bytes(data) > 40 << 20 && status.code == 5 && status.out.contains("supernode-1")
    });

    installation.run(["delete", "-r", "--permanent", "--yes", "/admin/small"]).ok();
    until("the database to shrink", || state_size_bytes(data) < 8 << 20);
    until("uploads to work again", || upload("/admin/again").code == 0);
}

/// The total length of the state machine's databases in the data directory of a supernode.
fn state_size_bytes(data: &Path) -> u64 {
    let is_state = |name: String| name.starts_with("state-") && Path::new(&name).extension() == Some("db".as_ref());
    let files = std::fs::read_dir(data).unwrap().flatten();
    let states = files.filter(|file| is_state(file.file_name().to_string_lossy().into_owned()));
    states.filter_map(|file| file.metadata().ok()).map(|found| found.len()).sum()
}

/// Writes to `path` until the file system has no space left.
fn fill(path: &Path) {
    let mut file = File::create(path).unwrap();
    for size in [1 << 20, 4096, 1] {
        let piece = vec![1; size];
        while file.write_all(&piece).is_ok() {}
    }
}
