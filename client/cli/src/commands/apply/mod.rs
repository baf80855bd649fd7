//! `dbfs apply`: creates and updates users, buckets, groups, grants and access keys to match a file.
//!
//! Invariant: anything that the file does not mention is left unchanged, and applying the file again changes nothing.
//! All possible checks run before the first change.

mod current;
mod desired;
mod execute;
mod keys;
mod passwords;
mod plan;
mod step;

use std::io::Read;
use std::path::{Path, PathBuf};

use client::Client;
use client::buckets::ConfigureMode;
use proto::error::ErrorCode;

use crate::commands::bucket::options::EXAMPLE_KEYS;
use crate::commands::preflight;
use crate::context::Context;
use crate::output::failure::Failure;
use crate::output::json::WithExtra;
use crate::transfer::batch::BatchResult;
use current::CurrentState;
use desired::{DesiredState, invalid_entry};
use execute::execute;
use plan::plan;
use step::{Action, Kind, Step};

/// Makes users, buckets, groups, grants and access keys match a YAML file (admin).
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = format!("\
An example file with every key:
  users:
    - name: ada
      password_file: ada.password    # read only when the user is created
      generate_password: true        # create password_file if it is missing
      role: admin                    # or user
      quota: 500GiB                  # or none; initially that of `dbfs user defaults`
      enabled: true
  buckets:                           # a new user gets a bucket of the same name
    - name: projects{EXAMPLE_KEYS}
  groups:
    - name: team
      members: [ada]                 # exactly these users
  grants:
    - path: /projects/plans
      group: team                    # or user: NAME, or everyone: true
      rights: [list, read]           # exactly these rights; [] removes the grant
  keys:
    - id: backup-robot
      user: ada
      secret_file: robot.secret      # or secret_env: VARIABLE
      name: nightly backup
      path: /projects                # initially /
      rights: [list, read]           # initially all except manage; [] revokes the key
Objects and settings that the file does not mention are left unchanged, and so are shares from the console. \
password_file and secret_file are relative to the directory of the YAML file, and only their first line is used. A key \
that differs, also in its secret, is revoked and created again. A user with password_file must not have the name of \
a user of single sign-on."))]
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
        context.run_prompt(|_| read_stdin()).await?
    } else {
        common::text::read(&args.file).map_err(|error| Failure::local("cannot read", &args.file, &error))?
    };
    let desired = DesiredState::parse(&text, &label)?;
    let connection = context.connection(None).await?;
    let client = &connection.client;
    let caller = preflight::require_admin(client).await?;
    let directory = if is_stdin { Path::new("") } else { args.file.parent().unwrap_or(Path::new("")) };
    let mut current = CurrentState::read(client, &desired, &label).await?;
    let secrets = keys::read_secrets(context, client, &desired, &mut current, &label, directory).await?;
    let steps = plan(&desired, &label, &current, &caller.name)?;
    check_buckets(client, &desired, &label, &steps).await?;
    let changes = desired.buckets.iter().map(|bucket| (bucket.name.value.as_str(), bucket.config())).collect();
    super::erasure::warnings_for(client, changes).await.iter().for_each(|warning| console.warn(warning));
    current.warn_about_shares(console, &desired, &label)?;
    let mut passwords = passwords::read(console, &desired, &label, &steps, directory)?;
    if args.dry_run {
        return steps.iter().try_for_each(|step| print(context, step, true));
    }
    let mut result = BatchResult::new(context, "applied");
    let mut remaining = steps.iter();
    for step in remaining.by_ref() {
        // Steps for users run first, so a later step for a bucket or group of the same name never takes the password.
        let password = passwords.remove(step.name.as_str());
        let done = execute(client, step, password, secrets.get(&step.name), &context.seams.random).await;
        // If the servers are unreachable, every remaining step would time out too. If someone has taken a user's name
        // since the plan, the remaining steps would give that user's rights to them.
        let must_stop = done.as_ref().is_err_and(|failure| failure.retryable || failure.code == ErrorCode::UserExists);
        result.add(&step.title(), done, |()| print(context, step, false))?;
        if must_stop {
            break;
        }
    }
    remaining.for_each(|step| result.record_untried(&step.title()));
    result.finish(None)
}

/// Lets the supernodes check the planned settings of each bucket.
async fn check_buckets(client: &Client, desired: &DesiredState, file: &str, steps: &[Step]) -> Result<(), Failure> {
    let bucket_steps = steps.iter().filter_map(|step| match &step.kind {
        Kind::Bucket { config, .. } => Some((config, step.action)),
        _ => None,
    });
    for (bucket, (config, action)) in desired.buckets.iter().zip(bucket_steps) {
        // The owner may depend on earlier steps, so the plan has checked it.
        let mut config = config.clone();
        config.owner = None;
        if config.is_empty() {
            continue;
        }
        let mode = if action == Action::Create { ConfigureMode::Create } else { ConfigureMode::Change };
        let Err(error) = client.buckets().check_config(&bucket.name.value, &config, mode).await else { continue };
        let failure = Failure::from(error);
        if failure.retryable || failure.code == ErrorCode::FeatureLevel || failure.code == ErrorCode::Denied {
            return Err(failure);
        }
        // Without an owner, the check counts a new bucket against the caller's limit.
        if failure.code != ErrorCode::AccessLimit {
            return Err(invalid_entry(file, &bucket.name, &failure.message));
        }
    }
    Ok(())
}

fn read_stdin() -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let text = std::io::stdin().lock().read_to_end(&mut bytes).and_then(|_| common::text::decode(&bytes));
    text.map_err(|error| Failure::usage(format!("cannot read stdin: {error}")))
}

fn print(context: &Context, step: &Step, dry_run: bool) -> Result<(), Failure> {
    let extra = serde_json::json!({ "dry_run": dry_run });
    context.console.item(&WithExtra { extra, object: step }, || context.console.name_out(&step.line()))
}

#[cfg(test)]
mod fuzz;
