//! `dbfs apply`: gives an installation the users and buckets that a file names.
//!
//! Invariant: what the file does not name stays as it is, and applying it again changes nothing. Everything that can be
//! checked is checked before the first change.

mod plan;
mod wanted;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use client::Client;
use client::names::{NewUser, Role};
use common::random::Random;
use common::units::ByteCount;
use proto::error::ErrorCode;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::json::With;
use crate::secret;
use crate::transfer::batch::BatchResult;
use plan::{Action, Change, Kind, Step, plan};
use wanted::Wanted;

/// Creates and changes users and buckets as a file says (admin).
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The file, with every key:
  users:
    - name: ada
      password_file: ada.password    # its first line; only read when the user is created
      generate_password: true        # write a random one there if there is no such file
      role: admin                    # or user; only when the user is created
      quota: 500GiB                  # or none
      enabled: true
  buckets:                           # each user has one of the same name
    - name: ada
      copies: 3
What the file does not name stays as it is. password_file is relative to the directory of the file.")]
pub struct Args {
    /// The file (YAML), or - for stdin
    #[arg(short, long, value_name = "FILE")]
    file: PathBuf,
    /// Print what would be done
    #[arg(short = 'n', long)]
    dry_run: bool,
}

impl Args {
    pub(crate) const fn changes_something(&self) -> bool {
        !self.dry_run
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let console = &context.console;
    let is_stdin = args.file.as_os_str() == "-";
    let label = if is_stdin { "stdin".to_owned() } else { args.file.display().to_string() };
    let text = if is_stdin {
        console.check_stdin()?;
        context.answered(|_| read_stdin()).await?
    } else {
        std::fs::read_to_string(&args.file).map_err(|error| Failure::local("cannot read", &args.file, &error))?
    };
    let wanted = Wanted::parse(&text, &label)?;
    let connection = context.connection(None).await?;
    let client = &connection.client;
    let caller = client.whoami().await?;
    if caller.role != Role::Admin {
        return Err(Failure::of(ErrorCode::Denied, format!("'{}' is no administrator", caller.name)));
    }
    let (users, buckets) = (client.list_users().await?, client.list_buckets().await?);
    let steps = plan(&wanted, &label, &users, &buckets, &caller.name)?;
    let directory = if is_stdin { Path::new("") } else { args.file.parent().unwrap_or(Path::new("")) };
    let mut passwords = passwords(&wanted, &steps, directory)?;
    if args.dry_run {
        return steps.iter().try_for_each(|step| print(context, step, true));
    }
    let mut result = BatchResult::new(context, "applied");
    for step in &steps {
        // Those of users come before those of buckets.
        let password = passwords.remove(step.name.as_str());
        let done = execute(client, step, password, &context.seams.random).await;
        // Without servers, each further step would only wait for them again.
        let is_cut_off = done.as_ref().is_err_and(|failure| failure.retryable);
        result.add(&step.title(), done, |()| print(context, step, false))?;
        if is_cut_off {
            break;
        }
    }
    result.end(None)
}

fn read_stdin() -> Result<String, Failure> {
    let mut text = String::new();
    std::io::stdin()
        .lock()
        .read_to_string(&mut text)
        .map_err(|error| Failure::usage(format!("cannot read stdin: {error}")))?;
    Ok(text)
}

/// The password of a user who is to be created.
enum Password {
    Known(String),
    /// It is generated and written to this file first, so that it is never lost.
    Missing(PathBuf),
}

/// Reads the passwords of all users that `steps` create, by name.
fn passwords<'a>(wanted: &'a Wanted, steps: &[Step], directory: &Path) -> Result<BTreeMap<&'a str, Password>, Failure> {
    let is_new = |name: &str| {
        steps.iter().any(|step| (step.kind, step.action) == (Kind::User, Action::Create) && step.name == name)
    };
    let new = wanted.users.iter().filter(|user| is_new(&user.name.value));
    new.filter_map(|user| {
        let file = directory.join(user.password_file.as_ref()?);
        let password = match user.generate_password && !file.exists() {
            true => Ok(Password::Missing(file)),
            false => secret::of_file(&file).map(Password::Known),
        };
        Some(password.map(|password| (user.name.value.as_str(), password)))
    })
    .collect()
}

/// Makes the changes of `step`. Each of them may be repeated.
async fn execute(client: &Client, step: &Step, password: Option<Password>, random: &Random) -> Result<(), Failure> {
    let name = &step.name;
    if let Some(password) = password {
        let password = match password {
            Password::Known(password) => password,
            Password::Missing(file) => secret::generate(&file, random)?,
        };
        let mut user = NewUser { name: name.clone(), password, role: Role::User, quota: None };
        for change in &step.changes {
            match *change {
                Change::Role { to, .. } => user.role = to,
                Change::QuotaBytes { to, .. } => user.quota = to.map(ByteCount::new),
                Change::Enabled { .. } | Change::Copies { .. } => {}
            }
        }
        client.create_user(user).await?;
    }
    let is_new = step.action == Action::Create;
    for change in &step.changes {
        match *change {
            // A new user was created with them.
            Change::Role { .. } | Change::QuotaBytes { .. } if is_new => {}
            Change::Role { to, .. } => drop(client.set_role(name, to).await?),
            Change::QuotaBytes { to, .. } => drop(client.set_quota(name, to.map(ByteCount::new)).await?),
            Change::Enabled { to, .. } => drop(client.set_user_enabled(name, to).await?),
            Change::Copies { to, .. } => drop(client.set_bucket_copies(name, to).await?),
        }
    }
    Ok(())
}

fn print(context: &Context, step: &Step, dry_run: bool) -> Result<(), Failure> {
    let extra = serde_json::json!({ "dry_run": dry_run });
    context.console.item(&With { extra, object: step }, || step.line(&context.console.name_out(&step.name)))
}
