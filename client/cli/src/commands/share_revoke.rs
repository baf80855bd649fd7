//! `dbfs share revoke`: revokes one link by its id or URL, or the links of a path.
//!
//! Invariant: no message claims that a link is gone, because the caller may not see the links of other users (P9).

use client::access::{Rights, Share};
use common::path::RemotePath;
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::preflight::{parse_name, print_planned};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::remote::Remote;
use crate::transfer::rights;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Args {
    /// The id that `dbfs share list` shows, the link's URL, or a remote path to revoke all its links
    #[arg(value_parser = parse_name)]
    id: String,
    /// With a path, also revoke the links below it
    #[arg(short, long)]
    recursive: bool,
    /// Print what would be revoked
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match extract_id(&args.id) {
        Some(_) if args.recursive => Err(Failure::usage("--recursive needs a path, not a link's id or URL")),
        Some(id) => revoke_id(context, id, args.dry_run).await,
        None if args.id.starts_with('/') || (args.id.contains(":/") && !args.id.contains("://")) => {
            revoke_path(context, args.id.parse()?, &args).await
        }
        None => Err(Failure::of(ErrorCode::ShareNotFound, "nothing was revoked: expected a link's id, URL or path")
            .hint("a path begins with its bucket, as in /admin/report.pdf; `dbfs share list /` shows the ids")),
    }
}

async fn revoke_id(context: &Context, id: &str, dry_run: bool) -> Result<(), Failure> {
    let (console, client) = (&context.console, context.connection(None).await?.client);
    if dry_run {
        let revocable = client.shares().list_below(&RemotePath::root()).all().await?;
        let share = revocable.into_iter().find(|share| share.id.eq_ignore_ascii_case(id));
        let missing = || Failure::of(ErrorCode::ShareNotFound, "none of the links that you may revoke has this id");
        let share = share.ok_or_else(missing)?;
        return print_planned(console, &share.id, &format!("revoke link {} to {}", share.id, share.path));
    }
    client.shares().revoke(id).await?;
    console.answer(&json!({ "id": id, "changed": true }), || format!("link {id} revoked"))
}

async fn revoke_path(context: &Context, remote: Remote, args: &Args) -> Result<(), Failure> {
    let (console, path) = (&context.console, &remote.path);
    let client = context.connection(remote.profile.as_deref()).await?.client;
    let bucket: RemotePath = format!("/{}", path.bucket().unwrap_or_default()).parse()?;
    let (mut chosen, mut below) = (Vec::new(), 0);
    for share in client.shares().list_below(&bucket).all().await? {
        let shared: RemotePath = share.path.parse()?;
        if shared == *path || (args.recursive && path.contains(&shared)) {
            chosen.push(share);
        } else if path.contains(&shared) {
            below += 1;
        } else if shared.contains(path) {
            console.warn(&console.name(&format!("link {} to {shared} still covers {path}", share.id)));
        }
    }
    if below > 0 {
        console.warn(&console.name(&format!("links below {path} still work ({below}); revoke them with --recursive")));
    }
    if !path.is_root() && rights::fetch(&client, path).await?.is_some_and(|own| !own.contains(Rights::MANAGE)) {
        console.note(&console.name(&format!("links of other users are not revoked: you do not manage {path}")));
    }
    if chosen.is_empty() {
        let message = format!("nothing was revoked: none of the links that you may revoke has the path {path}");
        return Err(Failure::of(ErrorCode::ShareNotFound, message).hint("`dbfs share list /` shows their paths"));
    }
    if args.recursive && !args.dry_run {
        context.confirm(console.name(&format!("Revoke all links at and below {path} ({})?", chosen.len()))).await?;
    }
    for Share { id, user, path, .. } in chosen {
        let link = console.name_out(&format!("link {id} of {user} to {path}"));
        if args.dry_run {
            console.item(&json!({ "path": id, "dry_run": true }), || format!("would revoke {link}"))?;
            continue;
        }
        match client.shares().revoke(&id).await {
            // The link has ended since the listing, or the caller has lost the right to revoke it.
            Err(error) if error.error_code() == ErrorCode::ShareNotFound => {
                console.warn(&format!("link {id} is no longer among the links that you may revoke"));
            }
            Err(error) => return Err(error.into()),
            Ok(()) => console.item(&json!({ "id": id, "changed": true }), || format!("{link} revoked"))?,
        }
    }
    Ok(())
}

/// Returns the id in a link's id, secret or URL, or `None` if `text` is none of these.
fn extract_id(text: &str) -> Option<&str> {
    let text = text.trim();
    let is_remote_path = text.starts_with('/') && !text.starts_with("/s/");
    let secret = text.rsplit_once("/s/").map_or(text, |(_, secret)| secret);
    let id = secret.split_once('-').map_or(secret, |(id, _)| id);
    let (prefix, digits) = id.split_at_checked(4)?;
    let is_id = prefix.eq_ignore_ascii_case("DBFS") && digits.len() == 16 && u64::from_str_radix(digits, 16).is_ok();
    (is_id && !is_remote_path).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_urls_are_told_from_paths() {
        const ID: &str = "DBFS0123456789abcdef";
        for text in ["#", "#\r", "#-77", "/s/#-77", "https://my-host/s/#-77/", "host/s/#-77?download=true"] {
            assert_eq!(extract_id(&text.replace('#', ID)), Some(ID), "{text}");
        }
        for text in ["/me/a-b", "/me/s/#-77", "/s/file", "work:/me/f", "report.pdf", "DBFS01", "dbfé"] {
            assert_eq!(extract_id(&text.replace('#', ID)), None, "{text}");
        }
    }
}
