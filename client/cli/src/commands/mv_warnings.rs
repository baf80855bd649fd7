//! The part of `dbfs mv` that warns about share links and grants, neither of which follows a move.
//!
//! Invariant (P9): the warnings use only the listings that the caller may request. A caller who does not manage the
//! sources gets the same note whether or not other users have links or grants there.

use std::collections::BTreeMap;

use client::Client;
use client::access::Rights;
use client::names::Entry;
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

/// Warns about each of `moves` that ends a link or leaves a grant behind. The number of requests does not depend on
/// the number of moves.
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
    let mut is_complete = own.contains(Rights::MANAGE);
    let shares = match client.list_shares_below(&ancestor).all().await {
        Err(error) if error.error_code() == ErrorCode::FeatureLevel => client.list_shares(None).await,
        listed => listed,
    };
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
    }
    if !is_complete {
        console.note("share links and grants that you cannot see, if any, do not follow the move");
    }
    Ok(())
}

/// Returns no items if the listing has failed, because a missing warning must not prevent the move.
fn items_of<T>(listed: Result<Vec<T>, client::Error>, is_complete: &mut bool) -> Vec<T> {
    *is_complete &= !listed.as_ref().is_err_and(|error| error.error_code() != ErrorCode::FeatureLevel);
    listed.unwrap_or_default()
}
