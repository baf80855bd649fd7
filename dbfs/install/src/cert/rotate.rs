//! `dbfs cert rotate`: replaces the CA of a running installation. First every server trusts both CAs, then the new CA
//! reissues the servers' certificates, and finally the old CA is removed.
//!
//! Invariants: a step changes nothing until the previous step is complete in every given identity. Every step can be
//! repeated, even after an interruption, because `common::tls::Authority` records the progress.

use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use common::tls::{Authority, Replacement, fingerprint};
use proto::error::ErrorCode;
use serde_json::json;

use super::identity::{self, CaDirectory};
use super::probe::probe_servers;
use super::stored;

/// The time within which a server loads changed files from its identity directory.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_PERIOD: Duration = Duration::from_secs(1);

/// Replaces the CA of a running installation, in three steps.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
DIR contains the identities of all servers. If these are copies, distribute them to the servers after each step. \
Machines that run `dbfs server` need no DIR: they get each step from the supernodes.

  dbfs cert rotate start --ca-dir ca DIR    trust both CAs
  dbfs cert rotate renew --ca-dir ca DIR    reissue the certificates
  dbfs cert rotate finish --ca-dir ca DIR   remove the old CA")]
pub(super) struct Args {
    /// The step to run
    step: Step,
    #[command(flatten)]
    ca: CaDirectory,
    /// Contact no server. `finish` then does not check that the servers use their new certificates
    #[arg(long)]
    offline: bool,
    /// Directories with all server identities. Omit if they are issued at each start, as on Kubernetes
    #[arg(value_name = "DIR")]
    directories: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Step {
    /// Create a new CA and make every server trust both CAs
    Start,
    /// Reissue every server certificate from the new CA
    Renew,
    /// Stop trusting the old CA and delete its key
    Finish,
}

pub(super) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let authority = identity::open_authority(&args.ca.path)?;
    let mut identities = Vec::new();
    for directory in &args.directories {
        identities.extend(identity::find_below(directory)?);
    }
    for directory in &identities {
        identity::read(directory)?;
    }
    let holder = if args.offline { None } else { stored::find_holder(context, &authority).await };
    let (authority, done) = match args.step {
        Step::Start => (start(authority, &identities)?, "trusts both CAs"),
        Step::Renew => (renew(context, authority, &identities)?, "has a certificate of the new CA"),
        Step::Finish => {
            check_issued(&authority, &identities)?;
            if !args.offline && authority.replacement() == Replacement::Switched {
                await_servers(context, &authority).await?;
            }
            (finish(authority, &identities)?, "trusts the new CA alone")
        }
    };
    if let Some(client) = holder {
        stored::upload_step(context, &client, &authority).await?;
    }
    let fingerprint = fingerprint(authority.certificate_pem())?;
    let names: Vec<_> = identities.iter().map(|directory| directory.display().to_string()).collect();
    context.console.answer(&json!({ "identities": names, "fingerprint": fingerprint }), || {
        let lines = names.iter().map(|name| format!("{name}  {done}\n"));
        lines.collect::<String>() + &format!("{}  {fingerprint}", args.ca.path.join("ca.pem").display())
    })
}

fn start(authority: Authority, identities: &[PathBuf]) -> Result<Authority, Failure> {
    for directory in identities {
        identity::check_trust(&authority, directory)?;
    }
    let both = authority.add_successor()?;
    for directory in identities {
        both.trust(directory)?;
    }
    Ok(both)
}

fn renew(context: &Context, authority: Authority, identities: &[PathBuf]) -> Result<Authority, Failure> {
    if authority.replacement() == Replacement::None {
        return Err(step_order_error("there is no new CA yet", "start"));
    }
    for directory in identities {
        if !authority.is_trusted_in(directory)? {
            return Err(step_order_error(&format!("{} does not trust both CAs yet", directory.display()), "start"));
        }
    }
    let new = authority.switch_to_successor()?;
    let now = context.seams.clock.wall();
    for directory in identities {
        if !new.has_issued(directory)? {
            new.issue_with(&identity::read(directory)?.renewed(now), false, directory)?;
        }
    }
    Ok(new)
}

fn check_issued(authority: &Authority, identities: &[PathBuf]) -> Result<(), Failure> {
    if authority.replacement() == Replacement::Prepared {
        return Err(step_order_error("the old CA still issues the certificates", "renew"));
    }
    for directory in identities {
        if !authority.has_issued(directory)? {
            return Err(step_order_error(
                &format!("{} has no certificate from the new CA yet", directory.display()),
                "renew",
            ));
        }
    }
    Ok(())
}

/// Waits until every server presents a certificate issued by the new CA.
async fn await_servers(context: &Context, authority: &Authority) -> Result<(), Failure> {
    const OFFLINE: &str = "use --offline to skip this check";
    let (clock, trusted) = (&context.seams.clock, authority.own_certificate_pem());
    let begun = clock.now();
    loop {
        let others = untrusted_servers(context, &trusted).await.map_err(|failure| {
            let hint = format!("{}; {OFFLINE}", failure.hint);
            failure.hint(hint)
        })?;
        let Some(first) = others.first() else {
            return Ok(());
        };
        if clock.now().since(begun) > RELOAD_TIMEOUT {
            let message = format!("not every server presents a certificate from the new CA: {first}");
            let hint = format!("copy the new identities to all servers and start any that are stopped; {OFFLINE}");
            return Err(Failure::of(ErrorCode::Rotation, message).hint(hint));
        }
        clock.sleep(POLL_PERIOD).await;
    }
}

fn finish(authority: Authority, identities: &[PathBuf]) -> Result<Authority, Failure> {
    let alone = authority.drop_predecessor()?;
    for directory in identities {
        alone.trust(directory)?;
    }
    Ok(alone.drop_old_keys()?)
}

/// The error for a step that was run before the earlier `step` was complete.
fn step_order_error(what: &str, step: &str) -> Failure {
    Failure::of(ErrorCode::Rotation, what).hint(format!("run `dbfs cert rotate {step}` first, with the same arguments"))
}

/// Returns a message for each address that does not present a certificate from the CA `ca_pem`.
async fn untrusted_servers(context: &Context, ca_pem: &str) -> Result<Vec<String>, Failure> {
    let installation = context.connection_without_quorum().await?.client.monitoring().status().await?;
    Ok(probe_servers(context, ca_pem, &installation).await?.unreachable)
}
