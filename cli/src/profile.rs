//! Profiles: the installations and users that this person has logged in with. `profiles.json` in
//! `$XDG_CONFIG_HOME/dbfs/`, mode 0600.
//!
//! Invariant (P9, P11): the file holds secrets, so it is refused if others can read them. It is replaced durably and under a
//! lock, so that neither parallel commands nor a power cut lose data. A file of a newer build is refused, not
//! rewritten. If the path is a symbolic link, the target is replaced, never the link.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use common::private::check_private;
use common::time::WallTime;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use super::failure::{Exit, Failure};
use super::options::Environment;
use client::durable;

const FORMAT: u32 = 1;
const NAME_BYTES_MAX: usize = 64;

/// An installation with the credentials of one user.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profile {
    /// Control addresses (`host:port`) of supernodes.
    pub supernodes: Vec<String>,
    /// The CA certificate, pinned at the first login.
    pub ca_pem: String,
    pub user: String,
    /// The token of the last login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// When the token expires, by this machine's wall clock: a hint to renew it early. The server decides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_expires: Option<WallTime>,
    /// The password, only if `dbfs up` created the profile: the data of that installation is on the same disk anyway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// The data directory of the local installation that `dbfs up` created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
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

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Profiles {
    format: u32,
    #[serde(default)]
    pub default: Option<String>,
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
    pub fn choose(&self, name: Option<&str>) -> Result<Option<(&str, &Profile)>, Failure> {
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
            None => {
                let known: Vec<&str> = self.profiles.keys().map(String::as_str).collect();
                Err(Failure::new(Exit::NotFound, ErrorCode::NoProfile, format!("there is no profile '{wanted}'")).hint(
                    if known.is_empty() {
                        "run `dbfs up` for a local installation, or `dbfs login HOST:PORT`".to_owned()
                    } else {
                        format!("known profiles: {}", known.join(", "))
                    },
                ))
            }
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
    /// The store in `$XDG_CONFIG_HOME/dbfs/` or `~/.config/dbfs/`.
    pub fn of(environment: &Environment) -> Result<Self, Failure> {
        let base = environment.xdg("XDG_CONFIG_HOME", ".config").ok_or_else(|| {
            Failure::new(Exit::Other, ErrorCode::NoHome, "neither HOME nor XDG_CONFIG_HOME is set")
                .hint("set HOME, so that profiles have a place")
        })?;
        Ok(Self { directory: base.join("dbfs") })
    }

    /// The path of the profile file.
    pub fn path(&self) -> PathBuf {
        self.directory.join("profiles.json")
    }

    /// Reads all profiles; none if the file does not exist. Fails if the file is damaged, was written by a newer build,
    /// or can be read by other users.
    pub fn load(&self) -> Result<Profiles, Failure> {
        let path = self.path();
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Profiles::default()),
            Err(error) => return Err(Failure::local("cannot read", &path, &error)),
        };
        let damaged = |reason: String| {
            Failure::new(Exit::Other, ErrorCode::Profiles, format!("{} cannot be used: {reason}", path.display()))
                .hint("move the file away and log in again")
        };
        let profiles: Profiles = serde_json::from_slice(&text).map_err(|error| damaged(error.to_string()))?;
        if profiles.format != FORMAT {
            return Err(damaged(format!("its format is {}, this build knows {FORMAT}", profiles.format)));
        }
        if profiles.profiles.values().any(|one| one.token.is_some() || one.password.is_some()) {
            check_private(&path)?;
        }
        Ok(profiles)
    }

    /// Changes the profiles atomically, under a lock.
    pub fn update(&self, change: impl FnOnce(&mut Profiles)) -> Result<(), Failure> {
        let (file, _lock) = self.lock()?;
        let mut profiles = self.load()?;
        change(&mut profiles);
        let fail = |error: &std::io::Error| Failure::local("cannot write to", &file, error);
        let text = serde_json::to_vec_pretty(&profiles).map_err(|error| fail(&error.into()))?;
        durable::write(&file, &text, 0o600).map_err(|error| fail(&error))
    }

    /// Checks that the profiles can be changed, for a command that would otherwise notice too late.
    pub fn check_writable(&self) -> Result<(), Failure> {
        let (file, _lock) = self.lock()?;
        self.load()?;
        // The file is replaced by a new file beside it, so a new file must be possible.
        let probe = file.with_extension("probe");
        lock_file(&probe)
            .and_then(|_| std::fs::remove_file(&probe))
            .map_err(|error| Failure::local("cannot write to", &file, &error))
    }

    /// Returns the path of the file to write, and a lock against other writers. Resolves a symbolic link: the lock
    /// and the new file are created beside its target.
    fn lock(&self) -> Result<(PathBuf, File), Failure> {
        let fail = |error: &std::io::Error| Failure::local("cannot write to", &self.directory, error);
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory).map_err(|error| fail(&error))?;
        let file = followed(self.path()).map_err(|error| fail(&error))?;
        let lock = lock_file(&file.with_file_name("profiles.lock")).map_err(|error| fail(&error))?;
        durable::lock(&lock, &file).map_err(|error| fail(&error))?;
        Ok((file, lock))
    }
}

/// The most symbolic links that are followed, as in the kernel.
const LINKS_MAX: usize = 40;

/// The target of the symbolic links at `path`, which may not exist yet.
fn followed(mut path: PathBuf) -> std::io::Result<PathBuf> {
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
    File::options().write(true).create(true).truncate(false).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn store(directory: &Path) -> Store {
        Store::of(&Environment::of([("XDG_CONFIG_HOME", directory.to_str().unwrap())])).unwrap()
    }

    fn profile(user: &str) -> Profile {
        Profile {
            supernodes: vec!["127.0.0.1:7001".to_owned()],
            user: user.to_owned(),
            token: Some("secret".to_owned()),
            ..Profile::default()
        }
    }

    #[test]
    fn profiles_are_private_and_survive() {
        let directory = tempfile::tempdir().unwrap();
        let store = store(directory.path());
        assert_eq!(store.load().unwrap(), Profiles::default());
        store
            .update(|all| {
                all.profiles.insert("local".to_owned(), profile("admin"));
            })
            .unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&store.path()), 0o600);
        assert_eq!(mode(&store.directory), 0o700);
        assert_eq!(store.load().unwrap().profiles["local"], profile("admin"));
        std::fs::set_permissions(store.path(), std::fs::Permissions::from_mode(0o644)).unwrap();
        let refused = store.load().unwrap_err();
        assert!(refused.code == "E_EXPOSED" && refused.message.contains("chmod 600"), "{refused}");
        assert!(!format!("{:?}", profile("x")).contains("secret"));
    }

    #[test]
    fn a_link_is_written_through() {
        let directory = tempfile::tempdir().unwrap();
        let (own, kept) = (directory.path().join("own"), directory.path().join("kept"));
        let store = store(&own);
        std::fs::create_dir_all(&kept).unwrap();
        std::fs::create_dir_all(&store.directory).unwrap();
        // The first link has no target yet.
        std::os::unix::fs::symlink("../../kept/real.json", store.path()).unwrap();
        for user in ["a", "b"] {
            store
                .update(|all| {
                    all.profiles.insert(user.to_owned(), profile(user));
                })
                .unwrap();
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
    fn changes_at_once_are_all_kept() {
        let directory = tempfile::tempdir().unwrap();
        let store = store(directory.path());
        std::thread::scope(|scope| {
            for at in 0..8 {
                let store = store.clone();
                scope.spawn(move || {
                    store
                        .update(|all| {
                            all.profiles.insert(format!("p{at}"), profile("u"));
                        })
                        .unwrap();
                });
            }
        });
        assert_eq!(store.load().unwrap().profiles.len(), 8);
    }

    #[test]
    fn the_profile_is_the_one_named_else_the_default_else_the_only_one() {
        let mut all = Profiles::default();
        assert!(all.choose(None).unwrap().is_none());
        assert_eq!(all.choose(Some("x")).unwrap_err().exit, Exit::NotFound);
        all.profiles.insert("a".to_owned(), profile("a"));
        assert_eq!(all.choose(None).unwrap().unwrap().0, "a");
        all.profiles.insert("b".to_owned(), profile("b"));
        assert!(all.choose(None).unwrap().is_none());
        all.default = Some("b".to_owned());
        assert_eq!(all.choose(None).unwrap().unwrap().0, "b");
        assert_eq!(all.choose(Some("a")).unwrap().unwrap().0, "a");
    }

    #[test]
    fn a_file_that_is_not_ours_is_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let store = store(directory.path());
        std::fs::create_dir_all(&store.directory).unwrap();
        for text in ["{", r#"{"format":9,"profiles":{}}"#, r#"{"format":1,"colour":"red"}"#] {
            std::fs::write(store.path(), text).unwrap();
            assert_eq!(store.load().unwrap_err().code, "E_PROFILES", "{text}");
            assert!(store.update(|_| ()).is_err());
            assert_eq!(std::fs::read_to_string(store.path()).unwrap(), text);
        }
    }
}
