//! Measures uploads and downloads: bytes and files per second, and latencies.

use bench::Processes;
use bench::load::{Load, Watch};
use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use common::path::RemotePath;
use common::shutdown::Shutdown;

use super::numbers::{Phase, Workload};

/// Uploads generated files, then downloads them. The downloaded bytes are verified and discarded.
pub(super) async fn run(
    context: &Context,
    client: &Client,
    place: &RemotePath,
    workload: Workload,
) -> Result<Vec<Phase>, Failure> {
    let upload = run_phase(context, "upload", place, workload, |path, seed, shutdown| async move {
        let source = Source::generated(workload.size, seed);
        let options = UploadOptions { shutdown, ..UploadOptions::default() };
        client.upload(source, &path, options).await.map(drop)
    })
    .await?;
    let download = run_phase(context, "download", place, workload, |path, _, shutdown| async move {
        let options = DownloadOptions { shutdown, ..DownloadOptions::default() };
        client.download(&path, Sink::discard(), options).await.map(drop)
    })
    .await?;
    Ok(vec![upload, download])
}

/// Runs `operation` for every file of `workload`, at most `workload.parallel` at once.
async fn run_phase<F, Fut>(
    context: &Context,
    name: &'static str,
    place: &RemotePath,
    workload: Workload,
    operation: F,
) -> Result<Phase, Failure>
where
    F: Fn(RemotePath, u64, Shutdown) -> Fut,
    Fut: Future<Output = Result<(), client::Error>>,
{
    context.console.note(&format!(
        "{name}: {} of {}",
        cli::output::human::count(workload.files, "file"),
        workload.size
    ));
    let (operation, processes) = (&operation, &Processes::own());
    let watch = Watch { clock: &context.seams.clock, processes };
    let load =
        Load { operations: workload.files, at_once: usize::try_from(workload.parallel).unwrap_or(1), lasting: None };
    let timed = watch.run(&context.shutdown, load, |at, stop| async move {
        let path = place.join(&format!("{:03}/{at:06}", at % 100))?;
        operation(path, at, stop).await?;
        Ok::<u64, Failure>(1)
    });
    let sample = timed.await;
    if context.shutdown.is_triggered() {
        return Err(Failure::interrupted());
    }
    Ok(Phase::new(name, workload, sample?))
}
