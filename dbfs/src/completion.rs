//! `dbfs completion`: prints completion scripts for shells.

use cli::context::Context;
use cli::output::failure::Failure;

/// Prints the completion script for a shell.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  bash:  source <(dbfs completion bash)
  zsh:   dbfs completion zsh > ~/.zfunc/_dbfs
  fish:  dbfs completion fish > ~/.config/fish/completions/dbfs.fish")]
pub(crate) struct Args {
    /// The shell
    #[arg(value_name = "SHELL")]
    shell: clap_complete::Shell,
}

/// `whole` is the top-level `dbfs` command.
pub(crate) fn run(context: &Context, mut whole: clap::Command, args: &Args) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut whole, "dbfs", &mut script);
    if context.console.is_json() {
        let (shell, script) = (args.shell.to_string(), String::from_utf8_lossy(&script));
        return context.console.document(&serde_json::json!({ "shell": shell, "script": script }));
    }
    context.console.raw(&script)
}
