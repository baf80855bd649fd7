//! Runs commands as a user or with an access key. Commands run in the installation's scratch directory, and their
//! arguments are separated by spaces.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use dbfs_tests::{Caller, Installation, Ran, Role, until};
use serde_json::Value;

use crate::rights::calls::PASSWORD;

#[derive(Clone)]
pub(crate) struct Actor {
    caller: Caller,
    directory: PathBuf,
    environment: Vec<(&'static str, OsString)>,
}

impl Actor {
    pub(crate) fn admin(installation: &Installation) -> Self {
        let supernodes = installation.processes.iter().filter(|process| process.role == Role::Supernode);
        let endpoints: Vec<&str> = supernodes.map(|process| process.control.as_str()).collect();
        Self { caller: installation.caller(), directory: installation.scratch().to_owned(), environment: Vec::new() }
            .with("DBFS_ENDPOINTS", endpoints.join(","))
            .with("DBFS_CA", installation.data().join("ca/ca.pem"))
    }

    /// Sets an environment variable.
    pub(crate) fn with(&self, variable: &'static str, value: impl Into<OsString>) -> Self {
        let mut actor = self.clone();
        actor.environment.push((variable, value.into()));
        actor
    }

    pub(crate) fn with_program(&self, program: &Path) -> Self {
        Self { caller: self.caller.clone().with_program(program), ..self.clone() }
    }

    fn with_own_profile(&self, name: &str) -> Self {
        self.with("XDG_CONFIG_HOME", self.directory.join(format!("config-{name}")))
    }

    /// Creates a user and logs them in.
    pub(crate) fn add_user(&self, installation: &Installation, name: &str) -> Self {
        self.with("DBFS_NEW_PASSWORD", PASSWORD).ok(&format!("user add {name}"));
        self.log_in(installation, name, PASSWORD)
    }

    pub(crate) fn log_in(&self, installation: &Installation, name: &str, password: &str) -> Self {
        let user = self.with_own_profile(name);
        user.with("DBFS_PASSWORD", password).ok(&format!("login {} --user {name}", installation.processes[0].control));
        user
    }

    pub(crate) fn create_key(&self, options: &str) -> Key {
        let created = self.rows(&format!("key create {options}")).remove(0);
        let [id, secret] =
            ["access_key_id", "secret_access_key"].map(|name| created[name].as_str().unwrap().to_owned());
        let script = self.with_own_profile(&id).with("DBFS_ACCESS_KEY_ID", &id).with("DBFS_SECRET_ACCESS_KEY", &secret);
        Key { id, secret, script }
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = self.caller.command();
        command.current_dir(&self.directory).envs(self.environment.iter().cloned()).args(line.split_whitespace());
        command
    }

    #[track_caller]
    pub(crate) fn exits(&self, code: i32, line: &str) -> Ran {
        let ran = Ran::of(&mut self.command(line));
        assert_eq!(ran.code, code, "dbfs {line}\n{}", ran.err);
        ran
    }

    /// Returns the output of a command that must succeed.
    #[track_caller]
    pub(crate) fn ok(&self, line: &str) -> String {
        self.exits(0, line).out
    }

    /// Returns the objects that a command prints with `--json`.
    #[track_caller]
    pub(crate) fn rows(&self, line: &str) -> Vec<Value> {
        let output = self.ok(&format!("{line} --json"));
        serde_json::Deserializer::from_str(&output).into_iter().map(Result::unwrap).collect()
    }

    /// Returns one text field of each object that a command prints.
    #[track_caller]
    pub(crate) fn column(&self, field: &str, line: &str) -> Vec<String> {
        self.rows(line).iter().map(|row| row[field].as_str().unwrap().to_owned()).collect()
    }

    pub(crate) fn spawn(&self, line: &str, output: impl Into<Stdio>) -> Running {
        Running(self.command(line).stdin(Stdio::piped()).stdout(output).spawn().unwrap())
    }
}

pub(crate) struct Key {
    pub(crate) id: String,
    pub(crate) secret: String,
    /// An actor whose only credential is this key.
    pub(crate) script: Actor,
}

/// A command in the background. Dropping it kills the command.
pub(crate) struct Running(pub(crate) Child);

impl Running {
    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.0.stdin.as_mut().unwrap().write_all(bytes).unwrap();
    }

    /// Closes the command's input and waits for it to exit with `code`.
    #[track_caller]
    pub(crate) fn exits(mut self, code: i32) {
        self.0.stdin.take();
        let status = until("the command to exit", || self.0.try_wait().unwrap());
        let errors = std::io::read_to_string(self.0.stderr.take().unwrap()).unwrap();
        assert_eq!(status.code(), Some(code), "{errors}");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
