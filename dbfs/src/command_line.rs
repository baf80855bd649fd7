//! The top-level command line, and error reporting for invalid arguments.

use std::ffi::OsString;
use std::time::Duration;

use clap::error::{ContextKind, ErrorKind};
use clap::{CommandFactory, FromArgMatches, Parser};
use cli::options::{Options, is_dry_run};
use cli::output::failure::{Exit, Failure};
use diagnostics::{bench, debug, demo, doctor, monitoring};
use install::{cert, cluster, encryption, k8s, local, machine};
use recovery::{backup, salvage};

use crate::{completion, guesses, help, man, node};

/// A replicated, self-healing distributed file system in one binary.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "dbfs",
    version,
    propagate_version = false,
    subcommand_required = true,
    arg_required_else_help = true,
    disable_help_subcommand = true,
    after_help = "\
Getting started:
  dbfs up                    start a local installation
  dbfs server                run this machine as a server for others
  dbfs upload FILE /admin/   store a file
  dbfs demo                  watch DBFS survive node failures

`dbfs help COMMAND` describes a command, and `dbfs explain CODE` explains an error code.

Exit codes: 0 ok, 1 other, 2 usage, 3 not found, 4 not allowed, 5 unavailable (try again), 6 conflict, \
7 quota or no space, 8 integrity, 9 partial, 130 interrupted."
)]
pub(crate) struct CommandLine {
    #[command(flatten)]
    pub(crate) options: Options,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The top-level commands. Each must also be listed in a group in `help.rs`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Command {
    #[command(flatten)]
    Client(cli::Command),
    Mount(mount_command::args::Args),
    #[command(alias = "umount")]
    Unmount(mount_command::unmount::Args),
    CallLog(mount_command::call_log::Args),
    Import(import::Args),
    Cluster(cluster::Args),
    Node(node::Args),
    Backup(backup::Args),
    Server(machine::args::Args),
    Config(machine::config_command::Args),
    Up(local::up::Args),
    Down(local::down::Args),
    Demo(demo::Args),
    Bench(bench::Args),
    Doctor(doctor::Args),
    Debug(debug::Args),
    Salvage(salvage::Args),
    /// Runs a supernode in the foreground
    Supernode(role::Args),
    /// Runs a chunkserver in the foreground
    Chunkserver(role::Args),
    /// Runs a web gateway in the foreground
    Gateway(role::ServerArgs),
    Cert(cert::Args),
    Encryption(encryption::Args),
    Monitoring(monitoring::Args),
    K8s(k8s::Args),
    Csi(csi::Args),
    /// Prints a commented configuration file with all defaults
    ConfigDefaults,
    Completion(completion::Args),
    Man(man::Args),
}

impl Command {
    /// Whether this is a server: a supernode, a chunkserver or a gateway.
    pub(crate) const fn is_server(&self) -> bool {
        matches!(self, Command::Supernode(_) | Command::Chunkserver(_) | Command::Gateway(_))
    }

    /// Whether the command continues after its stdout is closed. Commands of `cli` decide this themselves.
    pub(crate) const fn ignores_closed_output(&self) -> bool {
        self.is_server()
            || matches!(
                self,
                Command::Server(_)
                    | Command::Up(_)
                    | Command::Down(_)
                    | Command::Demo(_)
                    | Command::Cert(_)
                    | Command::Import(_)
                    | Command::Csi(_)
                    | Command::Mount(_)
            )
    }

    /// Whether the command runs until it receives a signal.
    pub(crate) const fn runs_until_signal(&self) -> bool {
        match self {
            Command::Up(args) => !args.detaches(),
            other => other.reloads_on_hangup(),
        }
    }

    /// Whether SIGHUP reloads certificates instead of ending the command.
    pub(crate) const fn reloads_on_hangup(&self) -> bool {
        match self {
            Command::Server(args) => args.supervises(),
            Command::Csi(_) => true,
            other => other.is_server(),
        }
    }

    /// How long a graceful shutdown may take after a signal. `None` means no limit.
    pub(crate) const fn shutdown_timeout(&self) -> Option<Duration> {
        match self {
            Command::Client(command) => Some(cli::grace(command)),
            Command::Bench(_) | Command::Import(_) | Command::Salvage(_) => Some(cli::TRANSFER_GRACE),
            Command::Server(_)
            | Command::Up(_)
            | Command::Demo(_)
            | Command::Mount(_)
            | Command::Csi(_)
            | Command::Supernode(_)
            | Command::Chunkserver(_)
            | Command::Gateway(_) => None,
            _ => Some(Duration::ZERO),
        }
    }
}

/// Parses `arguments`. If they are invalid or ask for help, prints the error or the help, and returns the exit code as
/// `Err`.
pub(crate) fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<CommandLine, Exit> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let parsed = find_matches(arguments.clone()).and_then(|matches| {
        let mut line = CommandLine::from_arg_matches(&matches)?;
        line.options.dry_run = is_dry_run(&matches);
        Ok(line)
    });
    parsed.map_err(|error| report(error, &Vec::from_iter(arguments.iter().skip(1).filter_map(|it| it.to_str()))))
}

fn find_matches(mut arguments: Vec<OsString>) -> Result<clap::ArgMatches, clap::Error> {
    let try_parse = |command: clap::Command| without_empty_variables(command).try_get_matches_from(&arguments);
    // Rendering the command groups for the help text takes time, so parse without them first. Clap reports `--help` as
    // an error, so after any error, parse again with the groups.
    let matches = try_parse(CommandLine::command()).or_else(|_| try_parse(help::with_groups(CommandLine::command())));
    // `help COMMAND` means `COMMAND --help`. Clap's own `help` would repeat all commands in the completions.
    let unknown = matches.as_ref().err().and_then(|error| error.get(ContextKind::InvalidSubcommand));
    if unknown.is_some_and(|word| word.to_string() == "help") && arguments.iter().any(|argument| argument == "help") {
        arguments.retain(|argument| argument != "help");
        arguments.push("--help".into());
        return find_matches(arguments);
    }
    matches
}

/// Makes `command` treat empty environment variables as unset. An empty flag remains an error, because the script that
/// passed it meant to supply a value.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    let checked = command.mut_args(|argument| {
        let value = argument.get_env().and_then(std::env::var_os);
        if value.is_some_and(|value| value.is_empty()) { argument.env(None::<&'static str>) } else { argument }
    });
    checked.mut_subcommands(without_empty_variables)
}

fn report(mut error: clap::Error, words: &[&str]) -> Exit {
    let json = words.contains(&"--json");
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            // There is nowhere to report a closed stdout.
            let _ = error.print();
            return Exit::Ok;
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand if !json => {
            let _ = error.print();
            return Exit::Usage;
        }
        _ => {}
    }
    let hint = guesses::hint(&CommandLine::command(), words, &error);
    if hint.is_some() {
        error.remove(ContextKind::SuggestedSubcommand);
    }
    let text = error.render().to_string();
    let text = text.trim().strip_prefix("error: ").unwrap_or(text.trim());
    if json {
        let failure = match error.kind() {
            ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => Failure::usage("a command is missing"),
            _ => Failure::usage(to_single_line(text)),
        };
        let failure = failure.hint(hint.as_deref().unwrap_or("`--help` lists commands and options"));
        eprintln!("{}", serde_json::to_string(&failure).unwrap_or_default());
    } else {
        let text = hint.map_or_else(|| text.to_owned(), |hint| format!("{}\nhint: {hint}", to_single_line(text)));
        eprintln!("error[{}]: {text}", proto::error::ErrorCode::Usage);
    }
    Exit::Usage
}

/// Returns the error on one line, without the usage text. Clap lists missing arguments on separate lines.
fn to_single_line(text: &str) -> String {
    let lines = text.lines().map(str::trim).take_while(|line| !line.is_empty());
    lines.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "\
# Commands

The output of `--help` for every command. This page is generated from the code.
";

    #[test]
    fn reference_page_matches_help_output() {
        fn add(command: &clap::Command, page: &mut String) {
            let is_whole = command.get_name() == "dbfs";
            // Global options are shown only once.
            let shown = command.clone().term_width(130).mut_args(|argument| {
                let is_shown_above = argument.is_global_set() && !is_whole;
                argument.hide(is_shown_above).hide_env_values(true)
            });
            let mut shown = if is_whole { help::with_groups(shown) } else { shown };
            let help = shown.render_help();
            let name = command.get_bin_name().unwrap_or("dbfs");
            *page += &format!("\n## {name}\n\n```text\n{}\n```\n", help.to_string().trim_end());
            command.get_subcommands().for_each(|below| add(below, page));
        }
        let mut page = HEADER.to_owned();
        let mut whole = CommandLine::command();
        whole.build();
        add(&whole, &mut page);
        dbfs_tests::check_page("commands.md", &page);
    }

    /// Clap wraps help to the terminal's width. Only blank lines and indented examples may follow a line break.
    #[test]
    fn help_paragraphs_have_no_hard_line_breaks() {
        fn check(command: &clap::Command) {
            for text in [command.get_long_about(), command.get_after_help()].into_iter().flatten() {
                let text = text.to_string();
                let is_prose = |line: &str| !line.is_empty() && !line.starts_with(' ');
                for (line, next) in text.lines().zip(text.lines().skip(1)) {
                    assert!(!is_prose(line) || !is_prose(next), "{}: {line}", command.get_name());
                }
            }
            command.get_subcommands().for_each(check);
        }
        check(&CommandLine::command());
    }

    /// The console announces a dry run only if [`is_dry_run`] finds the command's flag.
    #[test]
    fn dry_run_of_every_command_is_detected() {
        fn check(whole: &mut clap::Command, command: &clap::Command, path: &[&str]) -> usize {
            let is_flag = |argument: &&clap::Arg| {
                argument.get_long().is_some_and(|long| long.contains("dry")) || argument.get_short() == Some('n')
            };
            let mut found = 0;
            for flag in command.get_arguments().filter(is_flag) {
                assert_eq!(flag.get_long(), Some("dry-run"), "{path:?}");
                assert!(
                    is_dry_run(&whole.try_get_matches_from_mut([path, &["--dry-run"]].concat()).unwrap()),
                    "{path:?}"
                );
                assert!(!is_dry_run(&whole.try_get_matches_from_mut(path).unwrap()), "{path:?}");
                found += 1;
            }
            let below =
                command.get_subcommands().map(|below| check(whole, below, &[path, &[below.get_name()]].concat()));
            found + below.sum::<usize>()
        }
        let command = CommandLine::command();
        assert!(check(&mut command.clone().ignore_errors(true), &command, &["dbfs"]) > 40);
        assert!(parse(["dbfs", "cp", "-rn", "/a/b", "/a/c"].map(OsString::from)).unwrap().options.dry_run);
    }

    #[test]
    fn help_describes_every_command_and_alias() {
        let help = |words: &[&str]| {
            let error = find_matches(["dbfs"].iter().chain(words).map(OsString::from).collect()).unwrap_err();
            (error.kind() == ErrorKind::DisplayHelp).then(|| error.render().to_string())
        };
        for command in CommandLine::command().get_subcommands() {
            for name in command.get_all_aliases().chain([command.get_name()]) {
                assert!(help(&["help", name]).unwrap().contains(&format!("dbfs {}", command.get_name())), "{name}");
            }
        }
        for words in [["help", "user", "ls"], ["user", "help", "list"]] {
            assert!(help(&words).unwrap().contains("Usage: dbfs user list"));
        }
        assert!(help(&["help"]).unwrap().contains("Getting started"));
        assert_eq!(help(&["help", "nothing"]), None);
    }

    #[test]
    fn command_line_definition_passes_clap_assertions() {
        CommandLine::command().debug_assert();
    }

    #[test]
    fn every_command_and_argument_has_help() {
        fn check(command: &clap::Command, path: &str) {
            let path = format!("{path} {}", command.get_name());
            assert!(command.get_about().is_some(), "{path} has no help text");
            let examples = command.get_after_help().map(ToString::to_string).unwrap_or_default();
            assert!(!examples.contains("/me/"), "{path} must use /admin, the bucket of a new installation");
            for argument in command.get_arguments() {
                assert!(argument.get_help().is_some(), "{path} {} has no help text", argument.get_id());
            }
            for below in command.get_subcommands() {
                check(below, &path);
            }
        }
        check(&CommandLine::command(), "");
    }
}
