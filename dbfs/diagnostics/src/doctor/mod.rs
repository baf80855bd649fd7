//! `dbfs doctor`: checks an installation or a server's machine, and suggests fixes. It changes nothing, except that it
//! writes a temporary file to time each disk.

mod certificates;
mod encryption;
mod endpoints;
mod finding;
mod installation;
mod machine;
mod ports;
mod servers;
mod sso;

use std::path::{Path, PathBuf};

use cli::context::Context;
use cli::output::console::Colour;
use cli::output::failure::{Exit, Failure};
use cli::output::human;
use finding::{Finding, State};
use proto::error::ErrorCode;

/// Checks an installation or a server's machine and suggests fixes.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Without --config, checks the installation that you are logged in to: health, remaining fault tolerance, whether \
copies are on different machines, disks, certificates that expire within 30 days or do not match their address, and \
whether every server is reachable. It also compares the versions, feature levels and clocks of the servers, and \
checks who may log in through single sign-on.

With --config, checks this machine and the certificates for that server, whether or not the server is running.

Examples:
  dbfs doctor
  dbfs doctor --config /etc/dbfs/chunkserver.yaml

The exit code is 1 if there is a problem. Hints do not affect it.")]
pub struct Args {
    /// The configuration file of a server on this machine
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Checks this machine against the server configuration `file`. Without `file`, checks the installation. Returns the
/// most severe findings first.
pub(crate) async fn check(context: &Context, file: Option<&Path>) -> Result<Vec<Finding>, Failure> {
    let mut findings = match file {
        Some(file) => machine::check(context, file).await?,
        None => installation::check(context).await?,
    };
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.state));
    Ok(findings)
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let findings = check(context, args.config.as_deref()).await?;
    let problems = findings.iter().filter(|finding| finding.state == State::Problem).count();
    let console = &context.console;
    if console.is_json() {
        console.document(&serde_json::json!({ "findings": findings, "problems": problems }))?;
    } else {
        for Finding { state, text, fix } in &findings {
            let (colour, word) = match state {
                State::Ok => (Colour::Green, "ok"),
                State::Hint => (Colour::Yellow, "hint"),
                State::Problem => (Colour::Red, "problem"),
            };
            console.line(&format!("{}  {text}", console.paint_out(colour, &format!("{word:<7}"))))?;
            if !fix.is_empty() {
                console.line(&format!("           {fix}"))?;
            }
        }
    }
    if problems == 0 {
        return Ok(());
    }
    Err(Failure::new(Exit::Other, ErrorCode::Problems, format!("{} found", human::count(problems as u64, "problem"))))
}
