//! Profiles: the saved logins of the local user, in `$XDG_CONFIG_HOME/dbfs/profiles.json` with mode 0600.
//!
//! Invariant (P9, P11): the file holds secrets, so it is rejected if other users can read it. It is replaced durably
//! and under a lock, so neither concurrent commands nor a power failure lose data. A file written by a newer build is
//! rejected, not rewritten. If the path is a symbolic link, the target is replaced, never the link.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use common::disk::{ownership, parent};
use common::private::{Exposed, check_private};
use common::time::WallTime;
use serde::{Deserialize, Serialize};

use crate::durable;

const FORMAT: u32 = 1;
const NAME_BYTES_MAX: usize = 64;

/// Why profiles could not be read or changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum Error {
    /// No profile has this name.
    #[error("there is no profile '{name}'")]
    NotFound { name: String, known: Vec<String> },
    /// The file is damaged, or was written by a newer build.
    #[error("{path} cannot be used: {reason}")]
    Unusable { path: PathBuf, reason: String },
    /// The file holds secrets, and other users can read it.
    #[error(transparent)]
    Exposed(#[from] Exposed),
    /// A file operation failed.
    #[error("{action} {path}")]
    Io { action: &'static str, path: PathBuf, source: std::io::Error },
}

fn cannot_write(path: &Path, source: std::io::Error) -> Error {
    Error::Io { action: "cannot write to", path: path.to_owned(), source }
}

/// The connection details of an installation, and the credentials of one user.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Profile {
    /// Control addresses (`host:port`) of supernodes, preceded by those of the [home](crate::overlay) cluster if any.
    pub supernodes: Vec<String>,
    /// The CA certificate, pinned at the first login.
    pub ca_pem: String,
    /// The user name.
    pub user: String,
    /// The token of the last login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// When the token expires, by this machine's wall clock. This is only a hint for early renewal, because the server
    /// decides whether the token is valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_expires: Option<WallTime>,
    /// The password, stored only if `dbfs up` created the profile. Storing it is acceptable because that installation's
    /// data is on the same disk anyway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// The data directory of the local installation that `dbfs up` created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
    /// Whether the user logs in through the identity provider.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub single_sign_on: bool,
}

impl Profile {
    /// A profile without credentials.
    pub fn new(supernodes: Vec<String>, ca_pem: String, user: String) -> Self {
        Self { supernodes, ca_pem, user, ..Self::default() }
    }

    /// Adds the token of a login, and the time at which it expires.
    #[must_use]
    pub fn with_token(self, token: String, expires: WallTime) -> Self {
        Self { token: Some(token), token_expires: Some(expires), ..self }
    }
}

impl std::fmt::Debug for Profile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Profile")
            .field("supernodes", &self.supernodes)
            .field("user", &self.user)
            .field("token", &self.token.as_ref().map(|_| "..."))
            .field("password", &self.password.as_ref().map(|_| "..."))
            .finish_non_exhaustive()
    }
}

/// The content of the profile file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Profiles {
    format: u32,
    /// The name of the profile to use when none is given.
    #[serde(default)]
    pub default: Option<String>,
    /// The profiles by name.
    #[serde(default)]
    pub profiles: BTreeMap<String, Profile>,
}

impl Default for Profiles {
    fn default() -> Self {
        Self { format: FORMAT, default: None, profiles: BTreeMap::new() }
    }
}

impl Profiles {
    /// Returns the profile `name`, or the default profile; `None` if there are no profiles and no `name`.
    pub fn choose(&self, name: Option<&str>) -> Result<Option<(&str, &Profile)>, Error> {
        let only = || match self.profiles.len() {
            1 => self.profiles.keys().next(),
            _ => None,
        };
        let Some(wanted) = name.or_else(|| self.default.as_ref().or_else(only).map(String::as_str)) else {
            return Ok(None);
        };
        let found = self.profiles.get_key_value(wanted);
        match found {
            Some((name, profile)) => Ok(Some((name, profile))),
            None if name.is_none() => Ok(None),
            None => Err(Error::NotFound { name: wanted.to_owned(), known: self.profiles.keys().cloned().collect() }),
        }
    }
}

/// Whether `name` is a valid profile name, as in the prefix `profile:/bucket/...`.
pub fn is_profile_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.'))
}

/// The directory of the profile file.
#[derive(Clone, Debug)]
pub struct Store {
    directory: PathBuf,
}

impl Store {
    /// The store below `config_home`, which is `$XDG_CONFIG_HOME` or `~/.config` for the `dbfs` command.
    pub fn in_config_home(config_home: &Path) -> Self {
        Self { directory: config_home.join("dbfs") }
    }

    /// The path of the profile file.
    pub fn path(&self) -> PathBuf {
        self.directory.join("profiles.json")
    }

    /// Reads all profiles; none if the file does not exist. Fails if the file is damaged, was written by a newer build,
    /// or can be read by other users.
    pub fn load(&self) -> Result<Profiles, Error> {
        let path = self.path();
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Profiles::default()),
            Err(error) => return Err(Error::Io { action: "cannot read", path, source: error }),
        };
        let damaged = |reason| Error::Unusable { path: path.clone(), reason };
        let text = common::text::decode(&text).map_err(|error| damaged(error.to_string()))?;
        let profiles: Profiles = serde_json::from_str(&text).map_err(|error| damaged(error.to_string()))?;
        if profiles.format != FORMAT {
            return Err(damaged(format!("its format is {}, this build knows {FORMAT}", profiles.format)));
        }
        if profiles.profiles.values().any(|one| one.token.is_some() || one.password.is_some()) {
            check_private(&path)?;
        }
        Ok(profiles)
    }

    /// Changes the profiles atomically, under a lock.
    pub fn update(&self, change: impl FnOnce(&mut Profiles)) -> Result<(), Error> {
        let (file, _lock) = self.lock()?;
        let mut profiles = self.load()?;
        change(&mut profiles);
        let fail = |error| cannot_write(&file, error);
        let text = serde_json::to_vec_pretty(&profiles).map_err(|error| fail(error.into()))?;
        durable::write(&file, &text, 0o600).map_err(fail)
    }

    /// Checks that the profiles can be written, so that a command can fail before it changes anything.
    pub fn check_writable(&self) -> Result<(), Error> {
        let (file, _lock) = self.lock()?;
        self.load()?;
        // An update writes a new file beside the old one, so the directory must allow creating files.
        let probe = file.with_extension("probe");
        lock_file(&probe).and_then(|_| std::fs::remove_file(&probe)).map_err(|error| cannot_write(&file, error))
    }

    /// Returns the path of the file to write, and a lock against other writers. Resolves a symbolic link: the lock
    /// and the new file are created beside its target.
    fn lock(&self) -> Result<(PathBuf, File), Error> {
        let fail = |error| cannot_write(&self.directory, error);
        let create = || std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory);
        ownership::create_inheriting(&self.directory, create).map_err(fail)?;
        let file = resolve_symlinks(self.path()).map_err(fail)?;
        let lock = lock_file(&file.with_file_name("profiles.lock")).map_err(fail)?;
        durable::lock(&lock, &file).map_err(fail)?;
        Ok((file, lock))
    }
}

/// The maximum number of symbolic links to follow, as in the kernel.
const LINKS_MAX: usize = 40;

/// Follows the symbolic links at `path`. The final target need not exist yet.
fn resolve_symlinks(mut path: PathBuf) -> std::io::Result<PathBuf> {
    for _ in 0..LINKS_MAX {
        match std::fs::read_link(&path) {
            Ok(target) => path = path.parent().unwrap_or(Path::new("/")).join(target),
            Err(error) if matches!(error.kind(), std::io::ErrorKind::InvalidInput | std::io::ErrorKind::NotFound) => {
                return Ok(path);
            }
            Err(error) => return Err(error),
        }
    }
    Err(std::io::Error::other(format!("{} is a link that leads to itself", path.display())))
}

fn lock_file(path: &Path) -> std::io::Result<File> {
    match File::options().write(true).create_new(true).mode(0o600).open(path) {
        Ok(file) => ownership::inherit(&file, parent(path)).map(|()| file),
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {
            File::options().write(true).create(true).truncate(false).mode(0o600).open(path)
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn store(directory: &Path) -> Store {
        Store::in_config_home(directory)
    }

    fn profile(user: &str) -> Profile {
        Profile {
            supernodes: vec!["127.0.0.1:7001".to_owned()],
            user: user.to_owned(),
            token: Some("secret".to_owned()),
            ..Profile::default()
        }
    }

    fn add(store: &Store, name: &str, user: &str) {
        store.update(|all| drop(all.profiles.insert(name.to_owned(), profile(user)))).unwrap();
    }

    #[test]
    fn profiles_are_private_and_persistent() {
        let directory = tempfile::tempdir().unwrap();
        let store = store(directory.path());
        assert_eq!(store.load().unwrap(), Profiles::default());
        add(&store, "local", "admin");
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&store.path()), 0o600);
        assert_eq!(mode(&store.directory), 0o700);
        assert_eq!(store.load().unwrap().profiles["local"], profile("admin"));
        std::fs::set_permissions(store.path(), std::fs::Permissions::from_mode(0o644)).unwrap();
        let refused = store.load().unwrap_err();
        assert!(matches!(refused, Error::Exposed(_)) && refused.to_string().contains("chmod 600"), "{refused}");
        assert!(!format!("{:?}", profile("x")).contains("secret"));
    }

    #[test]
    fn update_writes_to_the_symlink_target() {
        let directory = tempfile::tempdir().unwrap();
        let (own, kept) = (directory.path().join("own"), directory.path().join("kept"));
        let store = store(&own);
        std::fs::create_dir_all(&kept).unwrap();
        std::fs::create_dir_all(&store.directory).unwrap();
        // The first link has no target yet.
        std::os::unix::fs::symlink("../../kept/real.json", store.path()).unwrap();
        for user in ["a", "b"] {
            add(&store, user, user);
            assert!(std::fs::symlink_metadata(store.path()).unwrap().is_symlink());
            assert!(kept.join("real.json").exists());
        }
        assert_eq!(store.load().unwrap().profiles.len(), 2);
        store.check_writable().unwrap();
        std::fs::remove_file(store.path()).unwrap();
        std::os::unix::fs::symlink("profiles.json", store.path()).unwrap();
        assert!(store.update(|_| ()).is_err());
    }

    #[test]
    fn concurrent_updates_are_not_lost() {
        let directory = tempfile::tempdir().unwrap();
        let store = store(directory.path());
        std::thread::scope(|scope| {
            for at in 0..8 {
                let store = store.clone();
                scope.spawn(move || add(&store, &format!("p{at}"), "u"));
            }
        });
        assert_eq!(store.load().unwrap().profiles.len(), 8);
    }

    #[test]
    fn the_profile_is_the_one_named_else_the_default_else_the_only_one() {
        let mut all = Profiles::default();
        assert!(all.choose(None).unwrap().is_none());
        assert!(matches!(all.choose(Some("x")), Err(Error::NotFound { .. })));
        all.profiles.insert("a".to_owned(), profile("a"));
        assert_eq!(all.choose(None).unwrap().unwrap().0, "a");
        all.profiles.insert("b".to_owned(), profile("b"));
        assert!(all.choose(None).unwrap().is_none());
        all.default = Some("b".to_owned());
        assert_eq!(all.choose(None).unwrap().unwrap().0, "b");
        assert_eq!(all.choose(Some("a")).unwrap().unwrap().0, "a");
    }

    #[test]
    fn profiles_that_root_writes_belong_to_the_owner_of_the_home() {
        use std::os::unix::fs::{MetadataExt, chown};
        let home = tempfile::tempdir().unwrap();
        if chown(home.path(), Some(999), Some(999)).is_err() {
            return dbfs_tests::skip("changing the owner of a file needs root");
        }
        let store = store(&home.path().join(".config"));
        store.update(|_| ()).unwrap();
        for path in [home.path().join(".config"), store.path(), store.directory.join("profiles.lock")] {
            assert_eq!(path.metadata().unwrap().uid(), 999, "{}", path.display());
        }
    }

    #[test]
    fn unusable_profiles_file_is_refused_and_unchanged() {
        let directory = tempfile::tempdir().unwrap();
        let store = store(directory.path());
        std::fs::create_dir_all(&store.directory).unwrap();
        for text in ["{", r#"{"format":9,"profiles":{}}"#, r#"{"format":1,"colour":"red"}"#] {
            std::fs::write(store.path(), text).unwrap();
            assert!(matches!(store.load(), Err(Error::Unusable { .. })), "{text}");
            assert!(store.update(|_| ()).is_err());
            assert_eq!(std::fs::read_to_string(store.path()).unwrap(), text);
        }
    }
}
