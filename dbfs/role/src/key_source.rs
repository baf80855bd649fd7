//! Gets the master keys from a file or a command: the `encryption` section of the configuration.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use common::encryption::{Error, MasterKeys};
use common::time::Clock;
use proto::error::ErrorCode;
use serde::{Deserialize, Serialize};

use crate::lifeline::ChildGuard;

/// How long a key command may run.
const COMMAND_TIME_MAX: Duration = Duration::from_secs(60);

/// The source of the master keys. If both fields are empty, encryption is off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct KeySource {
    pub key_file: PathBuf,
    /// A program and its arguments.
    pub key_command: Vec<String>,
}

impl KeySource {
    pub fn from_file(file: &Path) -> Self {
        Self { key_file: file.to_owned(), key_command: Vec::new() }
    }

    pub fn is_set(&self) -> bool {
        *self != Self::default()
    }

    /// Returns `None` if encryption is off.
    pub async fn load(&self, context: &Context) -> Result<Option<MasterKeys>, Failure> {
        match (self.key_file.as_os_str().is_empty(), self.key_command.split_first()) {
            (true, None) => Ok(None),
            (false, None) => Ok(Some(MasterKeys::read_file(&self.key_file)?)),
            (true, Some((program, arguments))) => {
                let running = run_command(&context.seams.clock, program, arguments);
                let outcome = context.shutdown.guard(running).await.ok_or_else(Failure::interrupted)?;
                Ok(Some(outcome.map_err(|reason| Error::Source { origin: format!("the command {program}"), reason })?))
            }
            (false, Some(_)) => {
                Err(Failure::of(ErrorCode::Config, "encryption: set only one of key_file and key_command"))
            }
        }
    }
}

/// Reads the keys from the program's stdout. Its stderr goes to the log.
async fn run_command(clock: &Clock, program: &str, arguments: &[String]) -> Result<MasterKeys, String> {
    let spawned = Command::new(program).args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let mut child = ChildGuard(spawned.map_err(|error| format!("it cannot be started: {error}"))?);
    let output = child.0.stdout.take().ok_or("it has no output")?;
    let finishing = async {
        let keys = tokio::task::spawn_blocking(|| MasterKeys::read(output)).await.map_err(|error| error.to_string())?;
        match child.wait(clock).await.map_err(|error| error.to_string())? {
            status if status.success() => keys.map_err(|reason| format!("its output: {reason}")),
            status => Err(format!("it failed ({status})")),
        }
    };
    let outcome = clock.timeout(COMMAND_TIME_MAX, finishing).await;
    outcome.unwrap_or_else(|| Err(format!("it did not finish within {} s", COMMAND_TIME_MAX.as_secs())))
}
