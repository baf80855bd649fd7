//! `dbfs user relink`: gives users of single sign-on their accounts back after their identities have changed.
//!
//! The command plans all changes, asks once, and then relinks one user at a time. A second run does the remainder.

use std::collections::{BTreeMap, BTreeSet};

use client::names::{SsoIdentities, SsoIdentity};
use proto::error::ErrorCode;
use serde::Serialize;
use serde_json::json;

use crate::commands::preflight::{self, parse_name};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;

#[derive(Clone, Debug, Default, clap::Args)]
#[group(skip)]
#[command(group(clap::ArgGroup::new("identity").required(true)))]
pub struct Args {
    /// The user whose account to keep
    #[arg(value_parser = parse_name, required_unless_present = "old_issuer", conflicts_with = "old_issuer")]
    name: Option<String>,
    /// Take the identity of this newer account of the same person, and disable that account
    #[arg(long, value_name = "USER", value_parser = parse_name, group = "identity")]
    from: Option<String>,
    /// The person's value of the subject claim at the configured provider
    #[arg(long, value_name = "VALUE", value_parser = parse_name, group = "identity", allow_hyphen_values = true)]
    subject: Option<String>,
    /// Move all users of this issuer to the configured one. Each subject must mean the same person at both
    #[arg(long, value_name = "URL", value_parser = parse_name, group = "identity")]
    old_issuer: Option<String>,
    /// Print what would be relinked
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Serialize)]
struct Step {
    name: String,
    #[serde(flatten)]
    identity: SsoIdentity,
    /// The user who has the identity now.
    replaces: Option<String>,
}

pub(super) async fn run(context: &Context, client: &client::Client, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let caller = preflight::require_admin(client).await?.name;
    let known = client.sso().identities().await?;
    let mut steps = plan(&known, &args)?;
    // A step that involves the caller may revoke this command's own login.
    steps.sort_by_key(|step| step.name == caller || step.replaces.as_ref() == Some(&caller));
    if steps.is_empty() {
        let issuers = BTreeSet::from_iter(known.users.values().map(|identity| identity.issuer.as_str()));
        console.note(&format!("nothing to relink; the users' issuers are {:?}", Vec::from_iter(issuers)));
    } else if !args.dry_run && !context.options.yes {
        steps.iter().for_each(|step| console.message(&step.describe("would relink")));
        let users = human::count(steps.len() as u64, "user");
        context.confirm(format!("Relink {users}? The person with each identity gets the user's files.")).await?;
    }
    for step in &steps {
        if !args.dry_run {
            client.sso().relink_user(&step.name, step.identity.clone(), step.replaces.as_deref()).await?;
        }
        if !console.is_json() {
            console.line(&step.describe(if args.dry_run { "would relink" } else { "relinked" }))?;
        }
    }
    if console.is_json() { console.document(&json!({ "users": steps, "dry_run": args.dry_run })) } else { Ok(()) }
}

fn plan(known: &SsoIdentities, args: &Args) -> Result<Vec<Step>, Failure> {
    if known.issuer.is_empty() {
        let failure = Failure::of(ErrorCode::Invalid, "this installation has no identity provider");
        return Err(failure.hint("set supernode.sso.issuer, and restart the supernodes"));
    }
    let holders = BTreeMap::from_iter(known.users.iter().map(|(name, identity)| (identity, name)));
    let mut steps = Vec::new();
    for (name, identity) in wanted_identities(known, args)? {
        match holders.get(&identity).copied() {
            Some(holder) if *holder == name => {}
            Some(holder) if args.subject.is_some() => {
                let hint = format!("if that is the same person, run `dbfs user relink {name} --from {holder}`");
                return Err(Failure::of(ErrorCode::UserExists, format!("user {holder} has that subject")).hint(hint));
            }
            holder => steps.push(Step { name, identity, replaces: holder.cloned() }),
        }
    }
    Ok(steps)
}

fn wanted_identities(known: &SsoIdentities, args: &Args) -> Result<Vec<(String, SsoIdentity)>, Failure> {
    let at_provider = |claim: &str, subject: &str| SsoIdentity {
        issuer: known.issuer.clone(),
        claim: claim.to_owned(),
        subject: subject.to_owned(),
    };
    let Some(name) = &args.name else {
        let old_issuer = args.old_issuer.as_deref().unwrap_or_default().trim().trim_end_matches('/');
        if old_issuer == known.issuer {
            let failure = Failure::of(ErrorCode::Invalid, format!("{old_issuer} is the configured issuer"));
            return Err(failure.hint("first change supernode.sso.issuer, and restart all supernodes"));
        }
        let users = known.users.iter().filter(|(_, old)| old.issuer == old_issuer);
        return Ok(users.map(|(name, old)| (name.clone(), at_provider(&old.claim, &old.subject))).collect());
    };
    if !known.users.contains_key(name) && !known.replaced.contains_key(name) {
        return Err(not_linked(name));
    }
    let identity = match &args.from {
        Some(from) if known.replaced.get(from) == Some(name) => return Ok(Vec::new()),
        Some(from) => known.users.get(from).ok_or_else(|| not_linked(from))?.clone(),
        None => at_provider(&known.subject_claim, args.subject.as_deref().unwrap_or_default().trim()),
    };
    if identity.issuer != known.issuer {
        let message = format!("the user after --from belongs to the former issuer {}", identity.issuer);
        return Err(Failure::of(ErrorCode::Invalid, message).hint("name the old account first, and then the new one"));
    }
    Ok(vec![(name.clone(), identity)])
}

fn not_linked(name: &str) -> Failure {
    Failure::of(ErrorCode::UserNotFound, format!("no user {name:?} is linked to an identity provider"))
        .hint("`dbfs user list` shows such users as sso; a user with a password cannot be linked")
}

impl Step {
    fn describe(&self, verb: &str) -> String {
        let SsoIdentity { issuer, claim, subject } = &self.identity;
        let effect = self.replaces.as_ref().map(|user| format!(", which disables user {user}")).unwrap_or_default();
        format!("{verb} {} to {claim} {subject:?} at {issuer}{effect}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step as `user subject replaced-user`, or the failure's message.
    fn planned(args: &Args) -> String {
        let mut known = SsoIdentities::default();
        known.issuer = "new".to_owned();
        known.subject_claim = "sub".to_owned();
        for [name, issuer, subject] in
            [["ada", "old", "1"], ["ada-2", "new", "1"], ["bob", "old", "2"], ["eve", "x", "3"]]
        {
            let identity = SsoIdentity { issuer: issuer.into(), claim: "sub".into(), subject: subject.into() };
            known.users.insert(name.to_owned(), identity);
        }
        known.replaced.insert("eve-2".to_owned(), "eve".to_owned());
        let describe =
            |step: Step| format!("{} {} {};", step.name, step.identity.subject, step.replaces.unwrap_or_default());
        plan(&known, args)
            .map_or_else(|failure| failure.message.clone(), |steps| steps.into_iter().map(describe).collect())
    }

    #[test]
    fn old_issuer_moves_only_its_users_and_replaces_their_new_accounts() {
        let moved = |issuer: &str| planned(&Args { old_issuer: Some(issuer.into()), ..Args::default() });
        assert_eq!(["old/", "ol", "new"].map(moved), ["ada 1 ada-2;bob 2 ;", "", "new is the configured issuer"]);
    }

    #[test]
    fn single_user_replaces_only_the_account_that_is_named() {
        let user = |name: &str| Args { name: Some(name.into()), ..Args::default() };
        let from = |name, from: &str| planned(&Args { from: Some(from.into()), ..user(name) });
        assert_eq!([from("bob", "ada-2"), from("eve", "eve-2")], ["bob 1 ada-2;", ""]);
        assert!(from("ada-2", "ada").contains("former issuer"));
        assert!([from("root", "ada-2"), from("bob", "eve-2")].iter().all(|message| message.starts_with("no user")));
        let subject = |subject: &str| planned(&Args { subject: Some(subject.into()), ..user("bob") });
        assert_eq!(["9\r", "1"].map(subject), ["bob 9 ;", "user ada-2 has that subject"]);
    }
}
