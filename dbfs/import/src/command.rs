//! The arguments of `dbfs import`, and the order of its phases.

use std::sync::Arc;

use cli::Remote;
use cli::context::Context;
use cli::output::failure::Failure;
use s3_client::source::{Access, Source};
use tokio::task::JoinSet;

use super::budget::Budgets;
use super::error::source_failure;
use super::ledger::Ledger;
use super::limits::Limits;
use super::mapping::Mapping;
use super::preflight::{self, Readable};
use super::report::Report;
use super::session::{Options, Session};
use super::{content, cross_check, multipart, removal, schedule, settings};

const NOT_CHECKED: &str = "not checked, and never copied: the ACLs, owners and storage classes of objects, and keys \
                           that the source omits from all its listings, such as a/b beside an object a in MinIO";
const NOT_REMEMBERED: &str =
    "until all supernodes are upgraded, an import brings back versions that were deleted in DBFS";

/// Copies a bucket from MinIO or another S3 store, with its versions, locks and settings
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Only an administrator can import. The source is never changed. Its credentials come from AWS_ACCESS_KEY_ID and \
AWS_SECRET_ACCESS_KEY. Repeat the command to resume it, or to copy what has changed. If anything is not imported, the \
command names it and exits with status 9.

Examples:
  dbfs import s3://photos /photos --endpoint-url http://minio:9000 -n   list what cannot be imported
  dbfs import s3://photos /photos --endpoint-url http://minio:9000      copy the bucket
  dbfs import s3://logs/2026 /admin/logs --endpoint-url http://minio:9000   copy the keys below 2026/")]
pub struct Args {
    /// The bucket to read, or a directory in it
    #[arg(value_name = "s3://BUCKET[/PREFIX]")]
    source: String,
    /// The bucket or directory to write; a missing bucket is created
    #[arg(value_name = "/BUCKET[/PATH]")]
    destination: String,
    /// The URL of the source's S3 API (or set AWS_ENDPOINT_URL)
    #[arg(long, value_name = "URL")]
    endpoint_url: Option<String>,
    #[command(flatten)]
    options: Options,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    let report = Arc::new(Report::new(context.console.clone(), args.options.dry_run));
    let mut renewal = JoinSet::new();
    let opened = context.shutdown.guard(Box::pin(open(context, args, &report, &mut renewal))).await;
    let (session, settings) = opened.ok_or_else(Failure::interrupted)??;

    let ended = context.shutdown.guard(Box::pin(import(context, &session, settings))).await;
    content::abort_open_uploads(&session).await;
    let summary = report.summarize();
    let ended = ended.unwrap_or_else(|| Err(Failure::interrupted().hint("repeat the command to resume the import")));
    ended.and(summary)
}

/// Checks both sides, and then prepares the bucket.
async fn open(
    context: &Context,
    args: Args,
    report: &Arc<Report>,
    renewal: &mut JoinSet<()>,
) -> Result<(Arc<Session>, settings::Plan), Failure> {
    let destination: Remote = args.destination.parse()?;
    let mapping = Mapping::parse(&args.source, &destination)?;
    let access = Access::from_environment(args.endpoint_url.as_deref(), &mapping.source_bucket, &|name| {
        context.environment.get(name).map(str::to_owned)
    });
    let access = access.map_err(source_failure)?;
    let connection = context.connection(destination.profile.as_deref()).await?;
    preflight::require_administrator(&connection).await?;
    renewal.spawn(context.keep_logged_in_quietly(&connection));
    let client = connection.client;

    let source = Source::connect(access, &mapping.source_prefix, &context.seams.clock).await.map_err(source_failure)?;
    let settings = Box::pin(settings::Plan::read(&source, &client, &mapping)).await?;
    let readable = Readable::probe(&source, &mapping, settings.has_object_lock(), report).await?;
    let mut limits = Limits::read(&client, &mapping.bucket, &settings).await?;
    context.console.note(&format!("from {mapping}"));
    let remembers_imports = client.objects().remembers_imports().await?;
    if !remembers_imports {
        context.console.warn(NOT_REMEMBERED);
    }
    let checks_past_imports = remembers_imports && limits.bucket_exists && !args.options.restore_deleted;
    for change in settings.changes() {
        report.setting(&change);
    }
    for omission in &settings.omissions {
        report.omit_setting(omission.setting, &omission.reason);
    }
    if !args.options.dry_run {
        Box::pin(settings.prepare(&client)).await?;
        limits = Limits::read(&client, &mapping.bucket, &settings).await?;
    }
    let session = Session {
        source,
        client,
        mapping,
        options: args.options,
        readable,
        limits,
        checks_past_imports,
        began: context.seams.clock.wall(),
        report: Arc::clone(report),
        ledger: Ledger::new()?,
        budgets: Budgets::new(args.options.jobs),
        open_uploads: Default::default(),
    };
    Ok((Arc::new(session), settings))
}

async fn import(context: &Context, session: &Arc<Session>, settings: settings::Plan) -> Result<(), Failure> {
    let display = session.report.show_progress(&context.seams.clock);
    schedule::copy_all(context, session).await?;
    Box::pin(cross_check::run(session, settings.is_source_versioned())).await?;
    drop(display);
    removal::apply(context, session).await?;
    context.console.note(NOT_CHECKED);
    if session.options.dry_run {
        let counts = session.report.counts();
        if let Some(reason) = session.limits.find_shortage(&session.client, &session.mapping, counts).await? {
            session.report.omit_setting("quota", &reason);
        }
        return Ok(());
    }
    multipart::abort_leftovers(session).await?;
    for omission in Box::pin(settings.finish(&session.client)).await? {
        session.report.omit_setting(omission.setting, &omission.reason);
    }
    Ok(())
}
