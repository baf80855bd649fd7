//! `dbfs man`: writes the manual pages, from the same texts as `--help`.

use std::path::PathBuf;

use cli::context::Context;
use cli::output::failure::Failure;

/// Writes the manual pages.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Examples:
  dbfs man ~/.local/share/man/man1
  man dbfs-upload")]
pub(crate) struct Args {
    /// Output directory; created if it does not exist
    #[arg(value_name = "DIR")]
    directory: PathBuf,
}

/// `whole` is the top-level `dbfs` command.
pub(crate) fn run(context: &Context, whole: clap::Command, args: &Args) -> Result<(), Failure> {
    let failed = |error: std::io::Error| Failure::local("cannot write", &args.directory, &error);
    std::fs::create_dir_all(&args.directory).map_err(failed)?;
    clap_mangen::generate_to(whole, &args.directory).map_err(failed)?;
    let directory = args.directory.display().to_string();
    context.console.answer(&serde_json::json!({ "directory": directory }), || directory.clone())
}
