//! `dbfs backup fetch`: downloads backups from a tier. It needs no running server.

use std::path::PathBuf;
use std::time::Duration;

use cli::commands::tier::location::LocationArgs;
use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;
use s3_client::bucket::Buckets;

use super::list;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Args {
    /// The local directory in which each backup gets its own subdirectory
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    #[command(flatten)]
    location: LocationArgs,
    /// How many of the latest backups to download
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    count: u32,
}

pub(super) async fn run(context: &Context, Args { directory, location, count }: Args) -> Result<(), Failure> {
    let bucket = Buckets::open(&location.load()?, &context.seams.clock, TIMEOUT).map_err(to_failure)?.primary;
    let fetched = Box::pin(s3_client::backups::fetch(&bucket, &directory, count as usize)).await.map_err(to_failure)?;
    if fetched.is_empty() {
        return Err(Failure::of(ErrorCode::NotFound, "the S3 bucket has no backup").hint("check --bucket and --prefix"));
    }
    list::run(context, Some(directory)).await
}

fn to_failure(error: s3_client::Error) -> Failure {
    match error {
        s3_client::Error::Invalid(reason) => Failure::usage(reason),
        error => Failure::of(ErrorCode::Tier, error.to_string()).hint(error.hint()),
    }
}
