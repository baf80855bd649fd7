//! Parses remote paths on the command line (`/bucket/dir/name` and `profile:/bucket/...`), and splits the arguments
//! into sources and a destination.

use std::path::Path;

use common::path::RemotePath;

use crate::output::failure::{Exit, Failure};
use client::profile::is_profile_name;
use client::snapshots::check_writable;

/// A remote path from the command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Remote {
    /// The profile before the colon, if any.
    pub profile: Option<String>,
    /// The path without a trailing slash.
    pub path: RemotePath,
    /// Whether the text had a trailing slash. The slash denotes a directory, which need not exist.
    pub directory: bool,
}

impl std::str::FromStr for Remote {
    type Err = Failure;
    fn from_str(text: &str) -> Result<Self, Failure> {
        let (profile, rest) = match text.split_once(":/") {
            Some((profile, rest)) if is_profile_name(profile) => (Some(profile.to_owned()), format!("/{rest}")),
            _ => (None, text.to_owned()),
        };
        let trimmed = rest.trim_end_matches('/');
        let directory = rest.len() != trimmed.len();
        let path = if trimmed.is_empty() && directory {
            RemotePath::root()
        } else {
            let path: Result<RemotePath, _> = trimmed.parse();
            path.map_err(|error| Failure::from(error).at(text))?
        };
        Ok(Self { profile, path, directory })
    }
}

impl Remote {
    /// Parses a path that the command changes. Refuses a path in a snapshot.
    pub(crate) fn parse_writable(text: &str) -> Result<Self, Failure> {
        let remote: Self = text.parse()?;
        check_writable(&remote.path).map_err(|error| Failure::from(error).at(remote.path.as_str()))?;
        Ok(remote)
    }

    /// The path, with a trailing slash if the user typed one.
    pub(crate) fn as_typed(&self) -> String {
        let slash = if self.directory && !self.path.is_root() { "/" } else { "" };
        format!("{}{slash}", self.path)
    }
}

pub(crate) fn parse_remotes(texts: &[String]) -> Result<Vec<Remote>, Failure> {
    texts.iter().map(|text| text.parse()).collect()
}

pub(crate) fn parse_writables(texts: &[String]) -> Result<Vec<Remote>, Failure> {
    texts.iter().map(|text| Remote::parse_writable(text)).collect()
}

impl std::fmt::Display for Remote {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(profile) = &self.profile {
            write!(f, "{profile}:")?;
        }
        self.path.fmt(f)
    }
}

/// Returns the profile that `remotes` name, or `None` if no path has a profile prefix. Fails if they name different
/// profiles.
pub(crate) fn profile_of<'a>(remotes: impl IntoIterator<Item = &'a Remote>) -> Result<Option<&'a str>, Failure> {
    let mut found = None;
    for remote in remotes {
        let named = remote.profile.as_deref();
        match found {
            _ if named.is_none() => {}
            Some(other) if Some(other) != named => {
                return Err(Failure::usage("all paths of one command must belong to one profile")
                    .hint("download from one installation, then upload to the other"));
            }
            _ => found = named,
        }
    }
    Ok(found)
}

/// Splits the arguments of a command with several sources and one destination.
pub(crate) fn sources_and_destination(paths: &[String]) -> Result<(&[String], &str), Failure> {
    if paths.iter().any(String::is_empty) {
        return Err(Failure::usage("a path is empty")
            .hint("write . for this directory; check your script for an unset variable"));
    }
    match paths.split_last() {
        Some((destination, sources)) if !sources.is_empty() => Ok((sources, destination)),
        _ => Err(Failure::usage("name at least one source and the destination")),
    }
}

/// Points to `upload` or `download` if `cp` or `mv` has failed because one of its `paths` is local.
pub(crate) fn hint_at_local_paths(failure: Failure, paths: &[String]) -> Failure {
    let Some((destination, sources)) = paths.split_last() else { return failure };
    // An absolute local path is also a valid remote one.
    let is_local = |text: &str, probe: &Path| match failure.exit {
        Exit::Usage => !text.is_empty() && !text.starts_with('/') && !text.contains(":/"),
        Exit::NotFound => failure.path == text.trim_end_matches('/') && probe.exists(),
        _ => false,
    };
    let top: std::path::PathBuf = Path::new(destination).components().take(2).collect();
    match (sources.iter().any(|source| is_local(source, source.as_ref())), is_local(destination, &top)) {
        (true, false) => failure.hint("both paths must be remote; to store a local file, use `dbfs upload`"),
        (false, true) => failure.hint("both paths must be remote; to save a file locally, use `dbfs download`"),
        (true, true) => {
            failure.hint("both paths must be remote; for local files, use `dbfs upload` or `dbfs download`")
        }
        (false, false) => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remote_path_parses_profile_prefix_and_trailing_slash() {
        let remote: Remote = "lab:/me/dir/".parse().unwrap();
        assert_eq!(remote.profile.as_deref(), Some("lab"));
        assert_eq!((remote.path.as_str(), remote.directory), ("/me/dir", true));
        assert_eq!(remote.to_string(), "lab:/me/dir");
        let plain: Remote = "/me/a:/b".parse().unwrap();
        assert_eq!((plain.profile, plain.path.as_str()), (None, "/me/a:/b"));
        let root: Remote = "/".parse().unwrap();
        assert!(root.path.is_root() && root.directory);
        for bad in ["", "me/x", "lab:me", "/me/../x", "/me//x"] {
            assert!(bad.parse::<Remote>().is_err(), "{bad}");
        }
    }

    #[test]
    fn local_path_in_a_copy_points_to_upload_or_download() {
        let hint = |failure, paths: [&str; 2]| hint_at_local_paths(failure, &paths.map(str::to_owned)).hint;
        let invalid = || "local.txt".parse::<Remote>().unwrap_err();
        let missing = |path| Failure::of(proto::error::ErrorCode::NotFound, "missing").at(path);
        assert!(hint(invalid(), ["local.txt", "/admin/"]).ends_with("`dbfs upload`"));
        assert!(hint(invalid(), ["lab:/admin/a", "."]).ends_with("`dbfs download`"));
        assert!(hint(missing("/dev/null"), ["/dev/null", "/admin/"]).ends_with("`dbfs upload`"));
        assert!(hint(missing("/dev/new"), ["/admin/a", "/dev/new/"]).ends_with("`dbfs download`"));
        assert!(!hint(missing("/admin/a"), ["/admin/a", "/dev/"]).contains("remote"));
    }

    #[test]
    fn empty_path_is_a_usage_error() {
        let split = |paths: [&str; 2]| sources_and_destination(&paths.map(str::to_owned)).map(drop);
        assert_eq!(split(["", "/me/x"]).unwrap_err().exit.number(), 2);
        assert_eq!(split(["/me/x", ""]).unwrap_err().exit.number(), 2);
        assert!(split(["/me/x", "."]).is_ok());
    }

    #[test]
    fn paths_with_different_profiles_are_refused() {
        let remotes = |texts: &[&str]| -> Vec<Remote> { texts.iter().map(|text| text.parse().unwrap()).collect() };
        assert_eq!(profile_of(&remotes(&["/a", "x:/b"])).unwrap(), Some("x"));
        assert!(profile_of(&remotes(&["y:/a", "x:/b"])).is_err());
        assert_eq!(profile_of(&remotes(&["/a"])).unwrap(), None);
    }
}
