//! The data directory of a machine. `docs/internals/formats.md` lists its files.

use std::fs::File;
use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::options::{SERVER_DATA, SERVICE_DATA_DIR};
use cli::output::failure::Failure;
use client::machines::MachineKey;
use common::random::Random;
use proto::error::ErrorCode;

use super::record::{self, Record};
use crate::local::layout::{InstallationDir, absolute};
use crate::local::provision::{create_private, write_if_changed};

/// The file with the id and the secret with which the machine authenticates itself to the supernodes.
pub(super) const KEY_FILE: &str = "machine.key";
pub(super) const SETTINGS_FILE: &str = "settings.json";
const LOCK_FILE: &str = "server.lock";

#[derive(Clone, Debug)]
pub(super) struct DataDir {
    /// The paths that are the same as for `dbfs up`.
    pub(super) home: InstallationDir,
}

impl DataDir {
    pub(super) fn at(path: PathBuf) -> Self {
        Self { home: InstallationDir::new(path) }
    }

    /// The directory that the user named, or the default one.
    pub(super) fn choose(context: &Context, named: Option<&Path>) -> Result<Self, Failure> {
        let environment = &context.environment;
        let named = named.map(Path::to_owned).or_else(|| environment.get(SERVER_DATA).map(PathBuf::from));
        let default = || environment.xdg("XDG_DATA_HOME", ".local/share").map(|base| base.join("dbfs/server"));
        let path = named.or_else(default).ok_or_else(|| {
            Failure::of(ErrorCode::NoHome, "neither HOME nor XDG_DATA_HOME is set").hint("pass a directory with --data")
        })?;
        Ok(Self::at(absolute(&path)?))
    }

    /// The directory of this machine's existing server: the named or default one, that of the profile, or that of the
    /// system service.
    pub(super) fn find(context: &Context, named: Option<&Path>) -> Result<Self, Failure> {
        let mut candidates = Vec::from_iter(Self::choose(context, named).map(|chosen| chosen.path().to_owned()));
        if named.is_none() {
            candidates.extend(context.target(None).ok().and_then(|target| target.profile?.1.data_dir));
            candidates.push(SERVICE_DATA_DIR.into());
        }
        let found = candidates.into_iter().find(|path| path.join(record::FILE).exists());
        found.map(Self::at).ok_or_else(|| {
            Failure::of(ErrorCode::NotRunning, "cannot find the data directory of a `dbfs server` on this machine")
                .hint("run the command as the server's user or as root, or pass the directory with --data")
        })
    }

    pub(super) fn path(&self) -> &Path {
        self.home.path()
    }

    /// The default directory of scheduled backups.
    pub(super) fn backups(&self) -> PathBuf {
        self.path().join("backups")
    }

    /// The metrics addresses of all machines, for Prometheus.
    pub(super) fn targets_file(&self) -> PathBuf {
        self.path().join("targets.json")
    }

    /// Creates the directory, and locks it against a second `dbfs server`.
    pub(super) fn lock(&self) -> Result<File, Failure> {
        create_private(self.path())?;
        let path = self.path().join(LOCK_FILE);
        let file = File::create(&path).map_err(|error| Failure::local("cannot write", &path, &error))?;
        file.try_lock().map_err(|_| {
            Failure::of(ErrorCode::DataDirInUse, format!("another `dbfs server` uses {}", self.path().display()))
                .hint("stop it first; `dbfs node disk` changes the disks of a running server")
        })?;
        Ok(file)
    }

    /// Whether a `dbfs server` has the lock.
    pub(super) fn is_in_use(&self) -> bool {
        File::open(self.path().join(LOCK_FILE)).is_ok_and(|file| file.try_lock_shared().is_err())
    }

    pub(super) fn record(&self) -> Result<Record, Failure> {
        let missing = format!("{} is missing", self.path().join(record::FILE).display());
        Record::read(self.path())?.ok_or_else(|| Failure::of(ErrorCode::DataDir, missing))
    }

    /// Writes `record` with a higher revision, unless it is already stored.
    pub(super) fn save(&self, record: &mut Record) -> Result<(), Failure> {
        if self.record().is_ok_and(|stored| stored == *record) {
            return Ok(());
        }
        record.revision += 1;
        write_record(self.path(), record)
    }

    /// Changes the stored record under a lock, because `dbfs node disk` runs beside the server. Returns the result.
    pub(super) fn update(&self, change: impl FnOnce(&mut Record) -> Result<(), Failure>) -> Result<Record, Failure> {
        let locked = File::open(self.path()).and_then(|directory| directory.lock().map(|()| directory));
        let _lock = locked.map_err(|error| Failure::local("cannot lock", self.path(), &error))?;
        let mut record = self.record()?;
        change(&mut record)?;
        self.save(&mut record)?;
        Ok(record)
    }
}

pub(super) fn write_record(directory: &Path, record: &Record) -> Result<(), Failure> {
    let path = directory.join(record::FILE);
    let bytes = record.to_bytes().map_err(|error| Failure::local("cannot write", &path, &error))?;
    write_if_changed(&path, &bytes, 0o600)
}

/// 128 random bits as hexadecimal digits.
pub(super) fn random_id(random: &Random) -> String {
    format!("{:032x}", u128::from_le_bytes(random.bytes()))
}

pub(super) fn new_key(random: &Random) -> MachineKey {
    MachineKey { id: random_id(random), secret: random_id(random) + &random_id(random) }
}

/// `None` if the file is missing or damaged.
pub(super) fn read_key(directory: &Path) -> Option<MachineKey> {
    let text = common::text::read(&directory.join(KEY_FILE)).ok()?;
    let (id, secret) = text.trim().split_once(' ')?;
    (secret.len() == 64).then(|| MachineKey { id: id.to_owned(), secret: secret.to_owned() })
}

pub(super) fn write_key(directory: &Path, key: &MachineKey) -> Result<(), Failure> {
    write_if_changed(&directory.join(KEY_FILE), format!("{} {}\n", key.id, key.secret).as_bytes(), 0o600)
}
