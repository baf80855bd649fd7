//! `dbfs group`: manages groups of users.

use client::Client;
use client::access::Group;
use proto::account::{check_name_of, owning_group};
use proto::error::ErrorCode;
use serde_json::json;

use crate::commands::preflight::{self, parse_name, print_planned};
use crate::context::Context;
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::output::human;

/// Manages groups of users, who receive grants and own buckets together.
#[derive(Clone, Debug, clap::Subcommand)]
#[command(after_help = "\
Examples:
  dbfs group create team
  dbfs group add team ada bob
  dbfs grant add /admin/plans --group team --rights list,read
  dbfs bucket create project --owner group:team")]
pub enum Verb {
    /// Creates an empty group (admin)
    Create(GroupArgs),
    /// Deletes a group that owns no bucket, and its grants (admin)
    Delete(GroupArgs),
    /// Lists all groups (admin), or your own, with their members
    #[command(visible_alias = "ls")]
    List {
        /// List only this group
        #[arg(value_parser = parse_name)]
        name: Option<String>,
    },
    /// Adds users to a group (admin)
    Add(MemberArgs),
    /// Removes users from a group (admin)
    Remove(MemberArgs),
}

#[derive(Clone, Debug, clap::Args)]
pub struct GroupArgs {
    /// The name of the group
    #[arg(value_name = "GROUP", value_parser = parse_name)]
    name: String,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub struct MemberArgs {
    #[command(flatten)]
    group: GroupArgs,
    /// Login names
    #[arg(required = true, value_name = "USER", value_parser = parse_name)]
    users: Vec<String>,
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let (client, console) = (&context.connection(None).await?.client, &context.console);
    match verb {
        Verb::Create(group) => create(console, client, group).await,
        Verb::Delete(group) => delete(context, client, group).await,
        Verb::List { name: Some(name) } => print(console, &[preflight::find_group(client, &name).await?]),
        Verb::List { name: None } => print(console, &client.groups().list(None).all().await?),
        Verb::Add(args) => change_members(console, client, args.group, &args.users, &[]).await,
        Verb::Remove(args) => change_members(console, client, args.group, &[], &args.users).await,
    }
}

async fn create(console: &Console, client: &Client, GroupArgs { name, dry_run }: GroupArgs) -> Result<(), Failure> {
    check_name_of("group", &name).map_err(|reason| Failure::of(ErrorCode::GroupName, reason))?;
    if dry_run {
        preflight::require_admin(client).await?;
        return match preflight::find_group(client, &name).await {
            Ok(_) => Err(Failure::of(ErrorCode::GroupExists, format!("the group {name} already exists"))),
            Err(failure) if failure.code != ErrorCode::GroupNotFound => Err(failure),
            Err(_) => print_planned(console, &name, &format!("create group {name}")),
        };
    }
    client.groups().create(&name).await?;
    console.answer(&json!({ "name": name, "changed": true }), || format!("group {name} created"))
}

async fn delete(context: &Context, client: &Client, GroupArgs { name, dry_run }: GroupArgs) -> Result<(), Failure> {
    if dry_run || !context.options.yes {
        preflight::require_admin(client).await?;
        let members = preflight::find_group(client, &name).await?.members.len();
        let mut owned = client.buckets().list().await?;
        owned.retain(|bucket| owning_group(&bucket.owner) == Some(name.as_str()));
        if !owned.is_empty() {
            let names = Vec::from_iter(owned.into_iter().map(|bucket| bucket.name)).join(", ");
            return Err(Failure::of(ErrorCode::GroupOwnsBuckets, format!("group {name} owns buckets: {names}")));
        }
        let object = format!("group {name} ({}) and its grants", human::count(members as u64, "member"));
        if dry_run {
            return print_planned(&context.console, &name, &format!("delete {object}"));
        }
        context.confirm(format!("Delete {object}?")).await?;
    }
    client.groups().delete(&name).await?;
    context.console.answer(&json!({ "name": name, "changed": true }), || format!("group {name} deleted"))
}

/// Exactly one of `add` and `remove` is empty.
async fn change_members(
    console: &Console,
    client: &Client,
    GroupArgs { name, dry_run }: GroupArgs,
    add: &[String],
    remove: &[String],
) -> Result<(), Failure> {
    let (users, verb, done, preposition) =
        if remove.is_empty() { (add, "add", "added", "to") } else { (remove, "remove", "removed", "from") };
    let object = format!("{} {preposition} group {name}", users.join(", "));
    if dry_run {
        preflight::require_admin(client).await?;
        preflight::find_group(client, &name).await?;
        preflight::require_users(client, users).await?;
        return print_planned(console, &name, &format!("{verb} {object}"));
    }
    let changed = client.groups().change_members(&name, add, remove).await?;
    let text = if changed { format!("{done} {object}") } else { format!("group {name} is unchanged") };
    console.answer(&json!({ "name": name, "changed": changed }), || text)
}

fn print(console: &Console, groups: &[Group]) -> Result<(), Failure> {
    let row = |group: &Group| vec![console.name_out(&group.name), console.name_out(&group.members.join(" "))];
    console.list(&["GROUP", "MEMBERS"], groups, row)
}
