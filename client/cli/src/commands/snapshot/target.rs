//! Parses the arguments that name a bucket and its snapshots.

use client::Client;
use client::snapshots::live_bucket;
use proto::error::ErrorCode;
use proto::snapshots::{check_name, split};

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::remote::Remote;

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Target {
    pub(super) remote: Remote,
    pub(super) bucket: String,
    /// The snapshots, from `@NAME` and from further arguments.
    pub(super) names: Vec<String>,
    /// The path relative to the bucket; empty for the whole bucket.
    pub(super) below: String,
}

impl Target {
    /// Parses `[PROFILE:][/]BUCKET[@NAME][/PATH]`, and further `names` of the form `[[/]BUCKET@]NAME`.
    pub(super) fn parse<'a>(text: &str, names: impl IntoIterator<Item = &'a String>) -> Result<Self, Failure> {
        let remote: Remote = text.parse().or_else(|_| format!("/{text}").parse())?;
        let bucket = live_bucket(&remote.path).ok_or_else(|| Failure::usage("name a bucket"))?.to_owned();
        let further = names.into_iter().map(|name| match split(name.trim_matches('/')) {
            Some((other, name)) if other.is_empty() || other == bucket => name,
            _ => name.as_str(),
        });
        let first = remote.path.bucket().and_then(split).map(|(_, name)| name);
        let mut names: Vec<String> = first.into_iter().map(str::to_owned).collect();
        names.extend(further.map(str::to_owned));
        names.iter().try_for_each(|name| check_name(name)).map_err(|why| Failure::of(ErrorCode::SnapshotName, why))?;
        let below = remote.path.components().skip(1).collect::<Vec<_>>().join("/");
        Ok(Self { remote, bucket, names, below })
    }

    /// Like [`Target::parse`], for a whole bucket and at most one snapshot.
    pub(super) fn parse_bucket(text: &str, name: Option<&String>) -> Result<Self, Failure> {
        match Self::parse(text, name)? {
            Self { below, bucket, .. } if !below.is_empty() => {
                Err(Failure::usage(format!("a snapshot covers a whole bucket: write {bucket} instead of {text}")))
            }
            target if target.names.len() > 1 => Err(Failure::usage("name only one snapshot")),
            target => Ok(target),
        }
    }

    /// The first snapshot, for commands that need one.
    pub(super) fn name(&self) -> Result<&str, Failure> {
        let hint = format!("`dbfs snapshot list {}` shows the snapshots", self.bucket);
        let missing = || Failure::usage(format!("name a snapshot, as in /{}@NAME", self.bucket)).hint(hint);
        self.names.first().map(String::as_str).ok_or_else(missing)
    }

    pub(super) async fn connect(&self, context: &Context) -> Result<Client, Failure> {
        Ok(context.connection(self.remote.profile.as_deref()).await?.client)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, name: Option<&str>) -> Result<Target, Failure> {
        Target::parse_bucket(text, name.map(str::to_owned).as_ref())
    }

    #[test]
    fn ordinary_spellings_name_the_same_snapshot() {
        let apart = [("b", "s"), ("/b", "@s"), ("/b/", "b@s"), ("lab:/b", "/b@s/")].map(|(b, s)| parse(b, Some(s)));
        for target in apart.into_iter().chain(["b@s", "/b@s/", "lab:/b@s"].map(|text| parse(text, None))) {
            let target = target.unwrap();
            assert_eq!((target.bucket.as_str(), target.name().unwrap()), ("b", "s"));
        }
        assert_eq!(Target::parse("b@s/d/e/", None).unwrap().below, "d/e");
    }

    #[test]
    fn ambiguous_and_empty_arguments_are_refused() {
        for (text, name) in [("", "s"), ("/", "s"), ("b", ""), ("b/d", "s"), ("b@s", "t"), ("b", "c@s"), ("b", "S")] {
            assert_eq!(parse(text, Some(name)).unwrap_err().exit.number(), 2, "{text} {name}");
        }
        assert!(parse("b@", None).is_err() && parse("b", None).unwrap().name().is_err());
    }
}
