//! `dbfs user` and `dbfs whoami`: manage and show the users of the installation.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use proto::account::QUOTA_BYTES_MAX;
use serde_json::json;

use crate::commands::bucket::row::describe_breakdown;
use crate::commands::quota::Quota;
use crate::commands::{preflight, user_relink, user_remove};
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::human;
use crate::output::json::WithExtra;
use crate::secret;
use client::Client;
use client::buckets::UsageBreakdown;
use client::names::{NewUser, Role, User, UserDefaults};
use client::overlay::OwnLocation;

/// Creates, lists, changes and removes users.
#[derive(Clone, Debug, clap::Subcommand)]
pub enum Verb {
    /// Creates a user and the bucket of the same name (admin)
    Add {
        /// The login name
        name: String,
        /// Grant all permissions
        #[arg(long)]
        admin: bool,
        /// The storage quota, for example 500GiB, or `none`; default: that of `dbfs user defaults`
        #[arg(long, value_name = "SIZE")]
        quota: Option<Quota>,
        /// Read the password from the first line of stdin
        #[arg(long)]
        password_stdin: bool,
    },
    /// Lists all users (admin), or yourself
    #[command(visible_alias = "ls")]
    List,
    /// Changes a user (admin)
    Set {
        /// The login name
        name: String,
        /// The storage quota, for example 500GiB, or `none`. Existing files are kept even if they exceed it
        #[arg(long, value_name = "SIZE")]
        quota: Option<Quota>,
        /// admin or user. A former administrator has to log in again
        #[arg(long, value_name = "ROLE", value_parser = role_parser(), hide_possible_values = true)]
        role: Option<Role>,
    },
    /// Shows or sets the quota of new users, including those of single sign-on (admin)
    #[command(after_help = "\
Examples:
  dbfs user defaults                 shows the default quota
  dbfs user defaults --quota 100GiB  existing users keep their quotas")]
    Defaults {
        /// The storage quota, for example 100GiB, or `none`
        #[arg(long, value_name = "SIZE")]
        quota: Option<Quota>,
        /// Print what would be done
        #[arg(short = 'n', long, requires = "quota")]
        dry_run: bool,
    },
    /// Changes your password or, as admin, any user's password. Revokes the user's other logins
    Passwd {
        /// The user whose password to change (admin); default: yourself
        name: Option<String>,
        /// Read the new password from the first line of stdin
        #[arg(long)]
        password_stdin: bool,
    },
    /// Revokes all your logins or, as admin, those of any user
    Logout {
        /// The user whose logins to revoke (admin); default: yourself
        name: Option<String>,
    },
    /// Disables a user and revokes all their logins immediately (admin)
    Disable {
        /// The login name
        name: String,
    },
    /// Enables a disabled user (admin)
    Enable {
        /// The login name
        name: String,
    },
    /// Links users of single sign-on to their new identities at the provider (admin)
    Relink(user_relink::Args),
    /// Removes a user with their access keys, links and grants, and can hand over their buckets and files (admin)
    Remove(user_remove::Args),
}

pub(crate) async fn run(context: &Context, verb: Verb) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let client = &connection.client;
    let user = match verb {
        Verb::Add { name, admin, quota, password_stdin } => {
            let password = secret::new_password(context, &name, password_stdin).await?;
            let role = if admin { Role::Admin } else { Role::User };
            let user = client.users().add(NewUser { name, password, role, quota: quota.map(|quota| quota.0) }).await?;
            if let Err(error) = note_numbered_bucket(context, client, &user.name).await {
                tracing::debug!(%error, "cannot look up the bucket of the new user");
            }
            user
        }
        Verb::List => {
            let users = client.users().list().await?;
            if context.console.is_json() {
                return users.iter().try_for_each(|user| {
                    let extra = json!({ "single_sign_on": user.single_sign_on });
                    context.console.object(&WithExtra { extra, object: user })
                });
            }
            let rows: Vec<Vec<String>> = users.iter().map(|user| row(context, user)).collect();
            let header = ["USER", "ROLE", "STATE", "USED", "CREATED (UTC)", "LOGIN"];
            return context.console.table_with_header(&header, &rows, &[]);
        }
        Verb::Set { name, quota, role } => {
            let mut changed = None;
            if let Some(quota) = quota {
                changed = Some(client.users().set_quota(&name, quota.0).await?);
            }
            // The role is changed last, because that may revoke this command's own login.
            if let Some(role) = role {
                changed = Some(client.users().set_role(&name, role).await?);
            }
            changed.ok_or_else(|| Failure::usage("nothing to change: use --quota or --role"))?
        }
        Verb::Defaults { quota, dry_run } => return defaults(context, client, quota, dry_run).await,
        Verb::Passwd { name, password_stdin } => {
            let whose = name.as_deref().unwrap_or(&connection.user);
            let password = secret::new_password(context, whose, password_stdin).await?;
            let user = client.users().set_password(name.as_deref(), &password).await?;
            if whose == connection.user
                && let Err(failure) = context.log_in_with_new_password(&connection, &user.name, &password).await
            {
                context.console.warn(&format!("log in again: {}", failure.message));
            }
            user
        }
        Verb::Logout { name } => {
            let name = match name {
                Some(name) => name,
                None => client.users().whoami().await?.name,
            };
            client.users().logout(Some(&name)).await?
        }
        Verb::Disable { name } => client.users().set_enabled(&name, false).await?,
        Verb::Enable { name } => client.users().set_enabled(&name, true).await?,
        Verb::Relink(args) => return user_relink::run(context, client, args).await,
        Verb::Remove(args) => return user_remove::run(context, client, args).await,
    };
    print(context, &user)
}

/// Says which bucket a new user has got, if a removed user's bucket still has their name.
async fn note_numbered_bucket(context: &Context, client: &Client, name: &str) -> Result<(), client::Error> {
    let Some(old) = client.buckets().find(name).await?.filter(|bucket| bucket.owner != name) else { return Ok(()) };
    if let Some(own) = client.buckets().list().await?.into_iter().find(|bucket| bucket.owner == name) {
        let text = format!("bucket {name} belongs to {}, so the bucket of user {name} is {}", old.owner, own.name);
        context.console.message(&text);
    }
    Ok(())
}

async fn defaults(context: &Context, client: &Client, quota: Option<Quota>, dry_run: bool) -> Result<(), Failure> {
    let defaults = match quota {
        None => client.users().defaults().await?,
        Some(Quota(Some(size))) if size.get() > QUOTA_BYTES_MAX => {
            return Err(Failure::usage("the quota is too large; write none for no limit"));
        }
        Some(quota) if dry_run => {
            preflight::require_admin(client).await?;
            return preflight::print_planned(&context.console, "", &format!("set the quota of new users to {quota}"));
        }
        Some(Quota(quota)) => {
            client.users().set_defaults(UserDefaults { quota }).await?;
            UserDefaults { quota }
        }
    };
    context.console.answer(&defaults, || format!("quota of new users: {}", Quota(defaults.quota)))
}

fn role_parser() -> impl TypedValueParser<Value = Role> {
    PossibleValuesParser::new(["admin", "user"]).map(|word| if word == "admin" { Role::Admin } else { Role::User })
}

/// Runs `whoami`: asks the servers to identify the caller, and prints that user.
pub(crate) async fn whoami(context: &Context) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let user = connection.client.users().whoami().await?;
    let location = connection.client.connection().location().await;
    if location.is_site_unknown {
        context.console.warn("DBFS_SITE is ignored, because no site or cluster has that name");
    }
    let place = context.console.name_out(&describe_location(&location));
    let OwnLocation { cluster, site, .. } = location;
    let Some(id) = connection.access_key_id else {
        let buckets = connection.client.buckets().list().await?;
        let own = buckets.iter().filter(|details| details.owner == user.name);
        let usage: Option<UsageBreakdown> = own.map(|details| details.usage).sum();
        let holders = usage.and_then(describe_breakdown).map(|text| format!("; {text}")).unwrap_or_default();
        let text = || describe(context, &user) + &holders + &place;
        let extra = json!({ "usage": usage, "cluster": cluster, "site": site });
        return context.console.answer(&WithExtra { extra, object: &user }, text);
    };
    let text = || context.console.name_out(&format!("{}  access key {id}", user.name)) + &place;
    let extra = json!({ "access_key_id": id, "cluster": cluster, "site": site });
    context.console.answer(&WithExtra { extra, object: &user }, text)
}

/// The end of the line of `whoami`; empty if the location is unknown.
fn describe_location(location: &OwnLocation) -> String {
    match (&location.cluster, &location.site) {
        (_, None) => String::new(),
        (Some(cluster), Some(site)) if cluster == site => format!("; in cluster {cluster}"),
        (Some(cluster), Some(site)) => format!("; in cluster {cluster}, site {site}"),
        (None, Some(site)) if location.is_measured => format!("; nearest to {site} by round-trip time"),
        (None, Some(site)) => format!("; in site {site}"),
    }
}

fn print(context: &Context, user: &User) -> Result<(), Failure> {
    context.console.answer(user, || describe(context, user))
}

fn describe(context: &Context, user: &User) -> String {
    let quota = user.quota.map_or_else(|| "no quota".to_owned(), |quota| format!("quota {quota}"));
    let disabled = if user.enabled { "" } else { ", disabled" };
    let name = context.console.name_out(&user.name);
    let (role, used, entries) = (human::word(&user.role), user.used, user.entries);
    format!("{name}  {role}, {used} stored, {quota}, {entries} files and directories{disabled}")
}

fn row(context: &Context, user: &User) -> Vec<String> {
    let state = if user.enabled { "enabled" } else { "disabled" };
    let quota = user.quota.map_or_else(|| "no quota".to_owned(), |quota| format!("of {quota}"));
    vec![
        context.console.name_out(&user.name),
        human::word(&user.role),
        state.to_owned(),
        format!("{} {quota}", user.used),
        human::date(user.created),
        (if user.single_sign_on { "sso" } else { "password" }).to_owned(),
    ]
}
