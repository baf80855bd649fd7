//! Disks that fail or hang while a server uses them.
//!
//! All of a server's file operations, including SQLite's, go through libc. A small preloaded library (`disk_faults.c`)
//! injects the faults, so that the server runs unchanged and no test needs root.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The kinds of disk faults.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskFault {
    /// Reads fail.
    Read,
    /// Writes fail.
    Write,
    /// Syncs fail.
    Sync,
    /// Writes fail with `ENOSPC`.
    Full,
    /// All operations block until the fault ends.
    Hang,
    /// Every operation takes 200 ms longer.
    Slow,
}

/// The disk faults of one server.
#[derive(Clone, Debug)]
pub struct DiskFaults {
    library: PathBuf,
    control: PathBuf,
}

impl DiskFaults {
    /// Prepares faults for a server whose environment will contain [`DiskFaults::environment`]. Each instance needs its
    /// own `scratch` directory.
    ///
    /// # Panics
    /// There is no C compiler.
    pub fn prepare(scratch: &Path) -> Self {
        std::fs::create_dir_all(scratch).expect("a directory for the library");
        let library = scratch.join("disk_faults.so");
        let mut compiler = Command::new("cc")
            .args(["-shared", "-fPIC", "-O1", "-Wall", "-Werror", "-x", "c", "-", "-o"])
            .arg(&library)
            .stdin(Stdio::piped())
            .spawn()
            .expect("cc runs: install a C compiler");
        let mut source = compiler.stdin.take().expect("stdin is piped");
        source.write_all(include_bytes!("disk_faults.c")).expect("the compiler reads its input");
        drop(source);
        assert!(compiler.wait().expect("the compiler exits").success(), "disk_faults.c does not compile");
        Self { library, control: scratch.join("disk_faults") }
    }

    /// The environment of the server.
    pub fn environment(&self) -> [(String, String); 2] {
        let text = |path: &Path| path.to_str().expect("the temporary path is valid UTF-8").to_owned();
        [("LD_PRELOAD".to_owned(), text(&self.library)), ("DISK_FAULTS".to_owned(), text(&self.control))]
    }

    /// Starts `fault` for the files below `directory`, which need not exist yet.
    ///
    /// # Panics
    /// The scratch directory is gone.
    pub fn begin(&self, fault: DiskFault, directory: &Path) {
        let (operations, error) = match fault {
            DiskFault::Read => ("r", libc::EIO),
            DiskFault::Write => ("w", libc::EIO),
            DiskFault::Sync => ("s", libc::EIO),
            DiskFault::Full => ("w", libc::ENOSPC),
            DiskFault::Hang => ("rws", 0),
            DiskFault::Slow => ("rws", -200),
        };
        let directory = resolve_links(directory);
        let line = format!("{operations} {error} {}/\n", directory.display());
        common::disk::write_durably(&self.control, line.as_bytes(), 0o600).expect("the control file can be written");
    }

    /// Ends the fault.
    pub fn end(&self) {
        let _ = std::fs::remove_file(&self.control);
    }
}

/// Resolves symbolic links in `path`, even if its last components do not exist.
fn resolve_links(path: &Path) -> PathBuf {
    match (path.canonicalize(), path.parent().zip(path.file_name())) {
        (Ok(resolved), _) => resolved,
        (Err(_), Some((parent, name))) => resolve_links(parent).join(name),
        (Err(_), None) => path.to_owned(),
    }
}
