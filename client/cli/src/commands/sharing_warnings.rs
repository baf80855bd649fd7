//! Warns about the links that a move ends, and about the grants that stay at the path of a moved or deleted entry.
//!
//! Invariant (P9): a caller who does not manage the sources learns only whether other users have links or grants there.

use std::collections::BTreeMap;

use client::Client;
use client::access::Rights;
use client::names::{Entry, EntryDetails};
use common::path::RemotePath;

use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::rights;

/// The maximum number of links or grants that one warning names.
const NAMED_MAX: usize = 5;

/// Descriptions of links or grants, by their path with a trailing slash.
#[derive(Default)]
struct Affected(BTreeMap<String, Vec<String>>);

impl Affected {
    fn add(&mut self, path: &str, description: String) {
        self.0.entry(format!("{path}/")).or_default().push(description);
    }

    /// Describes the items at or below `path`, if there are any.
    fn describe(&self, path: &RemotePath, noun: &str) -> Option<String> {
        // `0` is the character after the slash.
        let below = self.0.range(format!("{path}/")..format!("{path}0"));
        let all: Vec<&str> = below.flat_map(|(_, items)| items).map(String::as_str).collect();
        let named = all.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
        match all.len() {
            0 => None,
            1 => Some(format!("1 {noun}: {named}")),
            count => Some(format!("{count} {noun}s: {named}{}", if count > NAMED_MAX { ", ..." } else { "" })),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Move,
    Delete,
}

/// An entry that leaves its path.
struct Departure {
    path: RemotePath,
    /// Whether it moves to another bucket, to which its shares cannot follow.
    changes_bucket: bool,
}

pub(super) async fn print_for_moves<I: Iterator<Item = Result<(Entry, RemotePath), Failure>>>(
    console: &Console,
    client: &Client,
    moves: impl Fn() -> I,
) -> Result<(), Failure> {
    let departures = || {
        let real = moves().filter(|pair| !matches!(pair, Ok((entry, to)) if entry.path == *to));
        real.map(|pair| {
            pair.map(|(Entry { path, .. }, to)| Departure { changes_bucket: path.bucket() != to.bucket(), path })
        })
    };
    print(console, client, Verb::Move, departures).await
}

pub(super) async fn print_for_deletions<I: Iterator<Item = Result<RemotePath, Failure>>>(
    console: &Console,
    client: &Client,
    paths: impl Fn() -> I,
) -> Result<(), Failure> {
    let departures = || paths().map(|path| path.map(|path| Departure { path, changes_bucket: false }));
    print(console, client, Verb::Delete, departures).await
}

/// Entries are looked up one by one only if their common ancestor may have links or grants that the caller cannot list.
async fn print<I: Iterator<Item = Result<Departure, Failure>>>(
    console: &Console,
    client: &Client,
    verb: Verb,
    departures: impl Fn() -> I,
) -> Result<(), Failure> {
    let mut ancestor = None::<RemotePath>;
    for departure in departures() {
        let Departure { path, .. } = departure?;
        let common = ancestor.get_or_insert_with(|| path.clone());
        while !common.contains(&path) {
            *common = common.parent().unwrap_or_else(RemotePath::root);
        }
    }
    let Some(ancestor) = ancestor else { return Ok(()) };
    // The change itself reports a refused path.
    let Some(own) = rights::fetch(client, &ancestor).await? else { return Ok(()) };
    let mut is_complete = true;
    let has_hidden = |details: EntryDetails| details.hidden_links || details.hidden_grants;
    let is_known_at_ancestor = own.contains(Rights::DELETE) && rights::allow_stat(own);
    let may_have_hidden = !own.contains(Rights::MANAGE)
        && (!is_known_at_ancestor || fetch_details(client, &ancestor).await.is_none_or(has_hidden));
    let listed = Listed::fetch(client, verb, &ancestor, &mut is_complete).await;
    for departure in departures() {
        let departure = departure?;
        listed.warn(console, verb, &departure);
        if may_have_hidden && is_complete {
            match fetch_details(client, &departure.path).await {
                Some(details) => warn_about_hidden(console, verb, &departure.path, details),
                None => is_complete = false,
            }
        }
    }
    if !is_complete {
        console.note(match verb {
            Verb::Move => "cannot check for share links and grants, which do not follow the move",
            Verb::Delete => "cannot check for grants, which stay at the paths of deleted entries",
        });
    }
    Ok(())
}

/// What the caller can list.
#[derive(Default)]
struct Listed {
    links: Affected,
    /// The grants for paths.
    grants: Affected,
    shares: Affected,
}

impl Listed {
    async fn fetch(client: &Client, verb: Verb, ancestor: &RemotePath, is_complete: &mut bool) -> Self {
        let mut listed = Self::default();
        if verb == Verb::Move {
            for link in items_of(client.shares().list_below(ancestor).all().await, is_complete) {
                listed.links.add(&link.path, format!("{} of {} to {}", link.id, link.user, link.path));
            }
        }
        for grant in items_of(client.grants().list(ancestor).all().await, is_complete).iter().filter(|it| !it.paused) {
            let kind = if grant.share { &mut listed.shares } else { &mut listed.grants };
            kind.add(grant.path.as_str(), format!("{} on {}", grant.grantee, grant.path));
        }
        listed
    }

    fn warn(&self, console: &Console, verb: Verb, departure: &Departure) {
        let path = &departure.path;
        if let Some(links) = self.links.describe(path, "share link") {
            console.warn(&console.name(&format!("moving {path} ends {links}")));
        }
        if let Some(shares) = self.shares.describe(path, "share").filter(|_| departure.changes_bucket) {
            console.warn(&console.name(&format!("shares stay in their bucket, so moving {path} ends {shares}")));
        }
        if let Some(grants) = self.grants.describe(path, "grant") {
            warn_about_grants(console, verb, path, &grants);
        }
    }
}

async fn fetch_details(client: &Client, path: &RemotePath) -> Option<EntryDetails> {
    client.files().stat_with_details(path).await.ok()?.details.map(|details| *details)
}

fn warn_about_hidden(console: &Console, verb: Verb, path: &RemotePath, details: EntryDetails) {
    if details.hidden_links && verb == Verb::Move {
        console.warn(&console.name(&format!("moving {path} ends share links that others created")));
    }
    if details.hidden_grants {
        warn_about_grants(console, verb, path, "grants to others");
    }
}

fn warn_about_grants(console: &Console, verb: Verb, path: &RemotePath, grants: &str) {
    console.warn(&console.name(&match verb {
        Verb::Move => format!("grants stay at the old path, so moving {path} breaks {grants}"),
        Verb::Delete => format!("grants stay at their path, so whatever is next created at {path} gets {grants}"),
    }));
}

/// Returns no items if the listing has failed, because a missing warning must not prevent the change.
fn items_of<T>(listed: Result<Vec<T>, client::Error>, is_complete: &mut bool) -> Vec<T> {
    *is_complete &= listed.is_ok();
    listed.unwrap_or_default()
}
