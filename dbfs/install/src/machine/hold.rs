//! Lets a command keep some processes of a running `dbfs server` stopped, in order to change their data.
//!
//! The command locks one file per process. The locks end with the command, so no failure leaves a process stopped.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;

use super::data_dir::DataDir;
use crate::local::process::RunningProcesses;

/// The supervisor kills a process that does not stop well before this time.
const STOP_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(100);

/// The supervisor starts the processes again once this value is dropped.
pub struct Hold {
    _locks: Vec<File>,
}

fn lock_file(data: &DataDir, name: &str) -> PathBuf {
    data.home.config(name).with_file_name("hold.lock")
}

pub(super) fn is_held(data: &DataDir, name: &str) -> bool {
    cli::process::is_locked(&lock_file(data, name))
}

/// Returns once the processes `names` have exited.
pub(super) async fn take(context: &Context, data: &DataDir, names: &[String]) -> Result<Hold, Failure> {
    let clock = &context.seams.clock;
    let began = clock.now();
    let check_time = |name: &str| match clock.now().since(began) < STOP_TIME_MAX {
        true => Ok(()),
        false => Err(Failure::of(ErrorCode::DataDirInUse, format!("{name} did not stop, or another command holds it"))
            .hint("nothing was changed; stop `dbfs server` on all machines, and repeat the command")),
    };
    let mut locks = Vec::new();
    for name in names {
        let path = lock_file(data, name);
        let file = File::create(&path).map_err(|error| Failure::local("cannot write", &path, &error))?;
        // The supervisor takes the lock for a moment to test it.
        while file.try_lock().is_err() {
            check_time(name)?;
            clock.sleep(POLL_PERIOD).await;
        }
        locks.push(file);
    }
    for name in names {
        while RunningProcesses::load(&data.home.running_file()).processes.contains_key(name) {
            check_time(name)?;
            clock.sleep(POLL_PERIOD).await;
        }
    }
    Ok(Hold { _locks: locks })
}
