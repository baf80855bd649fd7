//! Finds out which paths are public, so that commands can mark them.
//!
//! Invariant: the lookup runs concurrently with the command's own requests, and its failure never fails the command.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Client;
use client::access::{Grant, Rights};
use client::names::Entry;
use common::path::RemotePath;
use common::task;
use serde::Serialize;
use tokio::task::JoinHandle;

use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::json::right_names;

/// How long a command that has its own result waits for the lookup.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The maximum number of grants that one note names.
const NAMED_MAX: usize = 5;

/// The grants to everyone that are in effect at, above and below one path. Empty until [`PublicPaths::wait`] returns.
#[derive(Default)]
pub(crate) struct PublicPaths {
    lookup: Option<JoinHandle<Result<Vec<Grant>, client::Error>>>,
    /// By path with a trailing slash.
    grants: BTreeMap<String, Rights>,
}

/// The JSON of `object`, with the rights of everyone if there are any.
#[derive(Serialize)]
pub(crate) struct Marked<'a, T> {
    #[serde(flatten)]
    object: &'a T,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    public_rights: Vec<&'static str>,
}

impl PublicPaths {
    /// Starts a lookup that covers all of `paths`, which may be patterns.
    pub(crate) fn look_up<'a>(client: &Client, paths: impl IntoIterator<Item = &'a RemotePath>) -> Self {
        let pages = client.grants().list_public(&common_ancestor(paths));
        Self { lookup: Some(task::spawn(pages.all())), grants: BTreeMap::new() }
    }

    /// Looks up `path` and waits for the result.
    pub(crate) async fn fetch(context: &Context, client: &Client, path: &RemotePath) -> Self {
        let mut public = Self::look_up(client, [path]);
        public.wait(context).await;
        public
    }

    pub(crate) async fn wait(&mut self, context: &Context) {
        let Some(lookup) = self.lookup.take() else { return };
        match context.seams.clock.timeout(WAIT_MAX, lookup).await {
            Some(Ok(Ok(grants))) => {
                let active = grants.into_iter().filter(|grant| !grant.suspended);
                self.grants = active.map(|grant| (format!("{}/", grant.path), grant.rights)).collect();
            }
            // The command reports a refused path itself.
            Some(Ok(Err(error))) if !error.kind().is_passing() => {}
            _ => context.console.warn("public paths are not marked, because the supernodes did not report them"),
        }
    }

    /// The grants at `path` and its ancestors, with their paths.
    fn covering(&self, path: &RemotePath) -> Vec<(&str, Rights)> {
        let path = format!("{path}/");
        let found = path.match_indices('/').filter_map(|(at, _)| self.grants.get_key_value(path.get(..=at)?));
        found.map(|(prefix, rights)| (prefix.trim_end_matches('/'), *rights)).collect()
    }

    /// The rights that everyone has at `path`.
    pub(crate) fn rights_at(&self, path: &RemotePath) -> Rights {
        self.covering(path).into_iter().fold(Rights::NONE, |all, (_, rights)| all.union(rights))
    }

    /// The grants at and below `path`, with their paths.
    fn below(&self, path: &RemotePath) -> impl Iterator<Item = (&str, Rights)> {
        // `0` is the character after the slash.
        let found = self.grants.range(format!("{path}/")..format!("{path}0"));
        found.map(|(prefix, rights)| (prefix.trim_end_matches('/'), *rights))
    }

    /// `public: RIGHTS`, or `partly public` for a directory above a public path.
    pub(crate) fn label(&self, path: &RemotePath, is_file: bool) -> Option<String> {
        match self.rights_at(path) {
            Rights::NONE => (!is_file && self.below(path).next().is_some()).then(|| "partly public".to_owned()),
            rights => Some(format!("public: {rights}")),
        }
    }

    /// The text that follows the name of `entry`. Empty unless stdout is a terminal, because scripts read the names.
    pub(crate) fn suffix(&self, console: &Console, entry: &Entry) -> String {
        let label = self.label(&entry.path, entry.is_file()).filter(|_| console.is_screen());
        label.map(|label| console.paint_out(Colour::Yellow, &format!("  ({label})"))).unwrap_or_default()
    }

    pub(crate) fn mark<'a, T>(&self, path: &RemotePath, object: &'a T) -> Marked<'a, T> {
        Marked { object, public_rights: right_names(self.rights_at(path)) }
    }

    /// Names the grants that make `path`, or a part of it, public.
    pub(crate) fn describe(&self, path: &RemotePath) -> Option<String> {
        let grants: BTreeMap<&str, Rights> = self.covering(path).into_iter().chain(self.below(path)).collect();
        let named: Vec<_> = grants.iter().take(NAMED_MAX).map(|(path, rights)| format!("{rights} on {path}")).collect();
        let more = if grants.len() > NAMED_MAX { "; ..." } else { "" };
        (!named.is_empty()).then(|| format!("everyone has {}{more}", named.join("; ")))
    }

    /// Prints a note if a move or a copy to one of `targets` puts files at a public path.
    pub(crate) fn note_targets(&self, console: &Console, targets: impl Iterator<Item = RemotePath>) {
        let mut targets = targets.take_while(|_| !self.grants.is_empty());
        if let Some(grants) = targets.find_map(|target| self.describe(&target)) {
            console.note(&console.name(&format!("the destination is public: {grants}")));
        }
    }
}

/// The deepest path that contains all of `paths` and has no wildcard.
fn common_ancestor<'a>(paths: impl IntoIterator<Item = &'a RemotePath>) -> RemotePath {
    let paths: Vec<&RemotePath> = paths.into_iter().collect();
    let mut ancestors = std::iter::successors(paths.first().copied().cloned(), RemotePath::parent);
    let is_common = |ancestor: &RemotePath| {
        !ancestor.as_str().contains(['*', '?', '[', '{', '\\']) && paths.iter().all(|path| ancestor.contains(path))
    };
    ancestors.find(is_common).unwrap_or_else(RemotePath::root)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(text: &str) -> RemotePath {
        text.parse().unwrap()
    }

    #[test]
    fn rights_add_up_along_a_path_and_never_reach_a_sibling() {
        let grants = [("/b/site/".to_owned(), Rights::READ), ("/b/site/docs/".to_owned(), Rights::LIST)].into();
        let public = PublicPaths { lookup: None, grants };
        for (at, label) in [
            ("/b", Some("partly public")),
            ("/b/site", Some("public: read")),
            ("/b/site/docs/a", Some("public: list,read")),
            ("/b/site2", None),
            ("/b/sit", None),
            ("/", None),
        ] {
            assert_eq!(public.label(&path(at), false).as_deref(), label, "{at}");
        }
        assert_eq!(public.label(&path("/b"), true), None);
        assert_eq!(public.describe(&path("/b/site")).unwrap(), "everyone has read on /b/site; list on /b/site/docs");
        let kind = proto::names::v1::EntryKind::Directory.into();
        let site = proto::names::v1::Entry { path: "/b/site".to_owned(), kind, ..Default::default() };
        let site = Entry::try_from(site).unwrap();
        assert_eq!(public.suffix(&Console::discarding(true), &site), "  (public: read)");
        assert_eq!(public.suffix(&Console::discarding(false), &site), "");
    }

    #[test]
    fn lookup_starts_above_wildcards_and_all_paths() {
        assert_eq!(common_ancestor([&path("/b/site/*/a")]), path("/b/site"));
        assert_eq!(common_ancestor([&path("/b/site/a"), &path("/b/site2")]), path("/b"));
        assert_eq!(common_ancestor([]), RemotePath::root());
    }
}
