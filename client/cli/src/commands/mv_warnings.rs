//! The part of `dbfs mv` that warns about share links and grants, neither of which follows a move.
//!
//! Invariant (P9): a caller who does not manage the sources learns only whether other users have links or grants there.

use std::collections::BTreeMap;

use client::Client;
use client::access::Rights;
use client::names::{Entry, EntryDetails};
use common::path::RemotePath;
use proto::error::ErrorCode;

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

/// Warns about each of `moves` that ends a link or leaves a grant behind. Sources are looked up one by one only
/// if their common ancestor may have links or grants that the caller cannot list.
pub(super) async fn print<I: Iterator<Item = Result<(Entry, RemotePath), Failure>>>(
    console: &Console,
    client: &Client,
    moves: impl Fn() -> I,
) -> Result<(), Failure> {
    let sources = || moves().filter(|pair| !matches!(pair, Ok((entry, to)) if entry.path == *to));
    let mut ancestor = None::<RemotePath>;
    for pair in sources() {
        let (entry, _) = pair?;
        let common = ancestor.get_or_insert_with(|| entry.path.clone());
        while !common.contains(&entry.path) {
            *common = common.parent().unwrap_or_else(RemotePath::root);
        }
    }
    let Some(ancestor) = ancestor else { return Ok(()) };
    // Servers that do not report rights have neither links nor grants.
    let Some(own) = rights::fetch(client, &ancestor).await? else { return Ok(()) };
    let (mut links, mut grants) = (Affected::default(), Affected::default());
    let mut is_complete = true;
    let has_hidden = |details: EntryDetails| details.hidden_links || details.hidden_grants;
    let is_known_at_ancestor = own.contains(Rights::DELETE) && rights::allow_stat(own);
    let may_have_hidden = !own.contains(Rights::MANAGE)
        && (!is_known_at_ancestor || fetch_details(client, &ancestor).await.is_none_or(has_hidden));
    let shares = client.list_shares_below(&ancestor).all().await;
    for share in items_of(shares, &mut is_complete) {
        links.add(&share.path, format!("{} of {} to {}", share.id, share.user, share.path));
    }
    for grant in items_of(client.list_grants(&ancestor).all().await, &mut is_complete) {
        grants.add(grant.path.as_str(), format!("{} on {}", grant.grantee, grant.path));
    }
    for pair in sources() {
        let (Entry { path, .. }, _) = pair?;
        if let Some(links) = links.describe(&path, "share link") {
            console.warn(&console.name(&format!("moving {path} ends {links}")));
        }
        if let Some(grants) = grants.describe(&path, "grant") {
            console.warn(&console.name(&format!("grants stay at the old path, so moving {path} breaks {grants}")));
        }
        if may_have_hidden && is_complete {
            match fetch_details(client, &path).await {
                Some(details) => warn_about_hidden(console, &path, details),
                None => is_complete = false,
            }
        }
    }
    if !is_complete {
        console.note("cannot check for share links and grants, which do not follow the move");
    }
    Ok(())
}

async fn fetch_details(client: &Client, path: &RemotePath) -> Option<EntryDetails> {
    client.stat_with_details(path).await.ok()?.details
}

fn warn_about_hidden(console: &Console, path: &RemotePath, details: EntryDetails) {
    if details.hidden_links {
        console.warn(&console.name(&format!("moving {path} ends share links that others created")));
    }
    if details.hidden_grants {
        console.warn(&console.name(&format!("grants stay at the old path, so moving {path} breaks grants to others")));
    }
}

/// Returns no items if the listing has failed, because a missing warning must not prevent the move.
fn items_of<T>(listed: Result<Vec<T>, client::Error>, is_complete: &mut bool) -> Vec<T> {
    *is_complete &= !listed.as_ref().is_err_and(|error| error.error_code() != ErrorCode::FeatureLevel);
    listed.unwrap_or_default()
}
