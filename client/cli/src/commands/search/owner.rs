//! The value of `dbfs search --owner`, which is spelled like a line of `dbfs du --by user`.

use std::str::FromStr;

use client::Client;
use common::path::RemotePath;
use proto::account::owning_group;

use crate::commands::unix_users;
use crate::output::failure::Failure;

/// `USER`, `USER/UNIX-USER` or `*/UNIX-USER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OwnerFilter {
    /// `None` matches any user.
    pub(super) user: Option<String>,
    /// An id or a name.
    unix_user: Option<String>,
}

impl OwnerFilter {
    /// The id of the Unix user, if one is given, for a search in `path`.
    pub(super) async fn unix_uid(&self, client: &Client, path: &RemotePath) -> Result<Option<u32>, Failure> {
        let Some(text) = &self.unix_user else { return Ok(None) };
        if let Ok(uid) = text.parse::<u32>() {
            return Ok(Some(uid));
        }
        if let Some(user) = &self.user {
            let reported = client.mounts().unix_names(user).await;
            if let Some((uid, _)) = reported.into_iter().find(|(_, name)| name == text) {
                return Ok(Some(uid));
            }
        }
        let uid = unix_users::look_up(path, vec![text.clone()]).await.into_keys().next();
        uid.map(Some).ok_or_else(|| {
            Failure::usage(format!("the Unix user '{text}' of {path} is not known"))
                .hint("give the numeric id, or USER/UNIX-USER as `dbfs du PATH --by user` shows it")
        })
    }
}

impl FromStr for OwnerFilter {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if owning_group(text).is_some() {
            return Err("a file's owner is the user who wrote it, also in a group's bucket");
        }
        let is_name = |part: &str| !part.is_empty() && !part.starts_with('-') && !part.contains(['/', '*']);
        match text.split_once('/') {
            None if is_name(text) => Ok(Self { user: Some(text.to_owned()), unix_user: None }),
            Some((user, unix_user)) if (user == "*" || is_name(user)) && is_name(unix_user) => {
                Ok(Self { user: (user != "*").then(|| user.to_owned()), unix_user: Some(unix_user.to_owned()) })
            }
            _ => Err("expected USER, USER/UNIX-USER or */UNIX-USER"),
        }
    }
}

#[cfg(test)]
mod tests {
    use dbfs_tests::fuzz::{Target, run};

    use super::*;

    #[test]
    fn owner_has_a_user_a_unix_user_or_both() {
        let filter = |user: Option<&str>, unix_user: Option<&str>| OwnerFilter {
            user: user.map(str::to_owned),
            unix_user: unix_user.map(str::to_owned),
        };
        let parse = |text: &str| text.parse::<OwnerFilter>().ok();
        assert_eq!(parse("(removed)"), Some(filter(Some("(removed)"), None)));
        assert_eq!(parse("nas/ann"), Some(filter(Some("nas"), Some("ann"))));
        assert_eq!(parse("*/1001"), Some(filter(None, Some("1001"))));
        for bad in ["", "*", "/", "nas/", "/1001", "nas/*", "nas/-1", "a/b/c", "group:lab"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn fuzzed_owner_always_restricts_the_search() {
        run(&[Target::parser("owner of a search", ["nas/ann", "*/1001", "(removed)"], |bytes| {
            let Ok(text) = std::str::from_utf8(bytes) else { return false };
            let Ok(filter) = text.parse::<OwnerFilter>() else { return false };
            assert!(filter.user.is_some() || filter.unix_user.is_some(), "{text:?}");
            true
        })]);
    }
}
