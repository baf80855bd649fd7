//! `dbfs cert rotate`: replaces the CA while the installation runs. First every server trusts both CAs, then the new one
//! issues their certificates, and last the old one goes.
//!
//! Invariants: a step changes nothing before the one before it is complete in every identity that it is given. Each can be
//! repeated, also after it was interrupted: `common::tls::Authority` keeps how far the last one came.

use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use common::tls::{Authority, Replacement, fingerprint};
use proto::error::ErrorCode;
use serde_json::json;

use super::identity::{self, CaDirectory};
use crate::doctor;

/// By then a server uses the files in its identity directory.
const TAKEN_WITHIN: Duration = Duration::from_secs(15);
const ASK_PERIOD: Duration = Duration::from_secs(1);

/// Replaces the CA of a running installation, in three steps.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
DIR holds the identities of all servers, or copies of them that you bring to the servers after each step.

  dbfs cert rotate start --ca-dir ca DIR       every server trusts both CAs
  dbfs cert rotate renew --ca-dir ca DIR       the new CA issues their certificates
  dbfs cert rotate finish --ca-dir ca DIR      nobody trusts the old CA any more")]
pub(super) struct Args {
    /// The step
    step: Step,
    #[command(flatten)]
    ca: CaDirectory,
    /// For the last step: do not ask the running servers whether they use their new certificates
    #[arg(long)]
    offline: bool,
    /// Directories with the identities of all servers. None where they are issued at each start, as on Kubernetes
    #[arg(value_name = "DIR")]
    directories: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Step {
    /// Create a new CA beside the old one, and have every server trust both
    Start,
    /// Have the new CA issue the certificate of every server
    Renew,
    /// Have no server trust the old CA any more, and delete its key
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
        return Err(missing("there is no new CA yet", "start"));
    }
    for directory in identities {
        if !authority.is_trusted_in(directory)? {
            return Err(missing(&format!("{} does not trust both CAs yet", directory.display()), "start"));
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
        return Err(missing("the old CA still issues the certificates", "renew"));
    }
    for directory in identities {
        if !authority.has_issued(directory)? {
            return Err(missing(&format!("{} has no certificate of the new CA yet", directory.display()), "renew"));
        }
    }
    Ok(())
}

/// Waits until every server shows a certificate of the new CA.
async fn await_servers(context: &Context, authority: &Authority) -> Result<(), Failure> {
    const OFFLINE: &str = "to go on without asking the servers, use --offline";
    let (clock, trusted) = (&context.seams.clock, authority.own_certificate_pem());
    let begun = clock.now();
    loop {
        let others = doctor::untrusted_servers(context, &trusted).await.map_err(|failure| {
            let hint = format!("{}; {OFFLINE}", failure.hint);
            failure.hint(hint)
        })?;
        let Some(first) = others.first() else {
            return Ok(());
        };
        if clock.now().since(begun) > TAKEN_WITHIN {
            let message = format!("not every server shows a certificate of the new CA: {first}");
            let hint = format!("bring the new identities to all servers, and start those that do not run; {OFFLINE}");
            return Err(Failure::of(ErrorCode::Rotation, message).hint(hint));
        }
        clock.sleep(ASK_PERIOD).await;
    }
}

fn finish(authority: Authority, identities: &[PathBuf]) -> Result<Authority, Failure> {
    let alone = authority.drop_predecessor()?;
    for directory in identities {
        alone.trust(directory)?;
    }
    Ok(alone.drop_old_keys()?)
}

/// The error of a step whose predecessor `step` is not complete.
fn missing(what: &str, step: &str) -> Failure {
    Failure::of(ErrorCode::Rotation, what).hint(format!("run `dbfs cert rotate {step}` first, with the same arguments"))
}
