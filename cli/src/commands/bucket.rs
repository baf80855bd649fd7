//! `dbfs bucket`: shows buckets, and sets how many copies their files have.

use crate::context::Context;
use crate::output::failure::Failure;
use client::names::Bucket;

/// Shows buckets and changes their settings.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Lists all buckets (admin), or your own
    #[command(visible_alias = "ls")]
    List,
    /// Changes a bucket (admin)
    Set {
        /// The name of the bucket, which is also its owner's name
        name: String,
        /// The number of copies for new uploads; with 1, a disk failure loses data
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(proto::COPIES_MAX)))]
        copies: u32,
    },
}

impl Args {
    pub(crate) const fn changes_something(&self) -> bool {
        matches!(self.verb, Verb::Set { .. })
    }
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let connection = context.connection(None).await?;
    let console = &context.console;
    match args.verb {
        Verb::List => {
            let buckets = connection.client.list_buckets().await?;
            if console.is_json() {
                return buckets.iter().try_for_each(|bucket| console.object(bucket));
            }
            let rows: Vec<Vec<String>> = buckets.iter().map(|bucket| row(context, bucket)).collect();
            console.table_with_header(&["BUCKET", "OWNER", "COPIES", "USED"], &rows, &[])
        }
        Verb::Set { name, copies } => {
            let bucket = connection.client.set_bucket_copies(&name, copies).await?;
            console.answer(&bucket, || {
                let (name, copies) = (console.name_out(&bucket.name), copies_of(&bucket));
                format!("{name}  {copies} of each file that is uploaded from now on; earlier files keep theirs")
            })
        }
    }
}

fn copies_of(bucket: &Bucket) -> String {
    match bucket.copies {
        1 => "1 copy (reduced durability)".to_owned(),
        more => format!("{more} copies"),
    }
}

fn row(context: &Context, bucket: &Bucket) -> Vec<String> {
    let quota = bucket.quota.map_or_else(|| "no quota".to_owned(), |quota| format!("of {quota}"));
    vec![
        context.console.name_out(&bucket.name),
        format!("owner {}", context.console.name_out(&bucket.owner)),
        copies_of(bucket),
        format!("{} {quota}", bucket.used),
    ]
}
