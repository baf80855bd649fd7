//! A simulated user who runs commands against the fake installation.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use clap::Parser;
use cli::context::Context;
use cli::options::{Environment, Options};
use cli::output::console::{Closed, Console};
use cli::output::failure::Failure;
use client::Seams;
use client::profile::{Profile, Store};
use common::shutdown::Shutdown;
use common::time::{Clock, WallTime};
use parking_lot::Mutex;
use serde_json::Value;

use crate::fake::Fake;

#[derive(Parser)]
struct CommandLine {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    command: cli::Command,
}

#[derive(Clone, Default)]
struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

impl Write for CapturedOutput {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl CapturedOutput {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().clone()).unwrap()
    }
}

/// The output and the result of a command.
#[derive(Debug)]
pub(crate) struct CommandResult {
    pub(crate) out: String,
    pub(crate) err: String,
    pub(crate) result: Result<(), Failure>,
}

impl CommandResult {
    #[track_caller]
    pub(crate) fn succeeds(self) -> String {
        assert!(self.result.is_ok(), "{self:?}");
        self.out
    }

    #[track_caller]
    pub(crate) fn fails(&self, exit: u8, code: &str) {
        let failure = self.result.as_ref().unwrap_err();
        assert_eq!((failure.exit.number(), failure.code.as_str()), (exit, code), "{self:?}");
    }

    #[track_caller]
    pub(crate) fn json(self) -> Value {
        serde_json::from_str(&self.succeeds()).unwrap()
    }

    #[track_caller]
    pub(crate) fn json_objects(self) -> Vec<Value> {
        let text = self.succeeds();
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

/// A user whose commands have no terminal.
pub(crate) struct User {
    pub(crate) fake: Fake,
    pub(crate) home: tempfile::TempDir,
    pub(crate) shutdown: Shutdown,
}

impl User {
    /// Creates a user with a profile, as `dbfs login` would write it.
    pub(crate) async fn new() -> Self {
        let fake = Fake::start(1, 3).await;
        let user = Self::without_profile(fake);
        user.save_profile(Some("sesame"), None);
        user
    }

    /// Creates a user with files at these remote paths.
    pub(crate) async fn with_remote_files(paths: &[&str]) -> Self {
        let user = Self::new().await;
        for path in paths {
            user.upload(path, b"12345").await;
        }
        user
    }

    pub(crate) fn without_profile(fake: Fake) -> Self {
        Self { fake, home: tempfile::tempdir().unwrap(), shutdown: Shutdown::new() }
    }

    pub(crate) fn environment(&self) -> Environment {
        self.environment_with(&[])
    }

    pub(crate) fn environment_with(&self, variables: &[(&str, &str)]) -> Environment {
        let mut environment = Environment::of(variables.iter().copied());
        environment.set("HOME", self.home.path().to_str().unwrap());
        environment
    }

    pub(crate) fn store(&self) -> Store {
        self.environment().profiles().unwrap()
    }

    pub(crate) fn save_profile(&self, token: Option<&str>, password: Option<&str>) {
        let settings = self.fake.settings();
        let hour = WallTime::from_millis(Clock::real().wall().as_millis() + 3_600_000);
        let mut profile = Profile::new(settings.supernodes, settings.ca_pem, "me".to_owned());
        (profile.token, profile.token_expires) = (token.map(str::to_owned), token.map(|_| hour));
        profile.password = password.map(str::to_owned);
        let store = self.store();
        store
            .update(|all| {
                all.profiles.insert("lab".to_owned(), profile);
            })
            .unwrap();
    }

    pub(crate) fn local(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    pub(crate) fn write(&self, name: &str, bytes: &[u8]) -> String {
        let path = self.home.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, bytes).unwrap();
        path.display().to_string()
    }

    /// Writes a file that only its owner can read.
    pub(crate) fn write_secret(&self, name: &str, bytes: &[u8]) -> String {
        let path = self.write(name, bytes);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
        path
    }

    /// Stores `bytes` at the remote `path`, with `dbfs upload`.
    pub(crate) async fn upload(&self, path: &str, bytes: &[u8]) {
        self.dbfs(&["upload", &self.write("source", bytes), path]).await.succeeds();
    }

    pub(crate) fn remote_files(&self) -> Vec<String> {
        self.fake.world.state().files.keys().cloned().collect()
    }

    pub(crate) async fn dbfs(&self, arguments: &[&str]) -> CommandResult {
        self.dbfs_in(self.environment(), arguments).await
    }

    pub(crate) async fn dbfs_in(&self, environment: Environment, arguments: &[&str]) -> CommandResult {
        let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
        let to = [&out, &err].map(|heard| Box::new(heard.clone()) as Box<dyn Write + Send>);
        let result = self.dbfs_to(to, environment, arguments).await;
        CommandResult { out: out.text(), err: err.text(), result }
    }

    /// Runs a command that writes its stdout to `out` and treats the standard streams in `closed` as closed.
    pub(crate) async fn dbfs_with_closed(
        &self,
        closed: Closed,
        out: Box<dyn Write + Send>,
        arguments: &[&str],
    ) -> CommandResult {
        let err = CapturedOutput::default();
        let to = [out, Box::new(err.clone())];
        let result = self.run(closed, to, self.environment(), arguments).await;
        CommandResult { out: String::new(), err: err.text(), result }
    }

    /// Runs a command that writes its stdout and stderr to the two writers in `to`.
    pub(crate) async fn dbfs_to(
        &self,
        to: [Box<dyn Write + Send>; 2],
        environment: Environment,
        arguments: &[&str],
    ) -> Result<(), Failure> {
        self.run(Closed::default(), to, environment, arguments).await
    }

    async fn run(
        &self,
        closed: Closed,
        [out, err]: [Box<dyn Write + Send>; 2],
        environment: Environment,
        arguments: &[&str],
    ) -> Result<(), Failure> {
        let line = CommandLine::parse_from([&["dbfs"], arguments].concat());
        let context = Context {
            console: Console::to_writers(&line.options, out, err).without(closed),
            options: line.options,
            environment,
            seams: Seams::real(),
            shutdown: self.shutdown.clone(),
            reload: common::reload::Reload::default(),
            login_again: Arc::default(),
        };
        cli::run(&context, line.command).await
    }
}
