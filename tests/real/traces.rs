//! The trace id of a command appears in the logs of all servers that handle it. With the feature `otlp`, the servers
//! also export spans to a collector in this process.

#[cfg(feature = "otlp")]
mod collector;

use dbfs_tests::{Installation, Ran, Shape, until, write_generated};

use crate::settings::{CHUNK, SMALL_CHUNKS};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
/// The client's span id.
const CLIENT_SPAN: &str = "00f067aa0ba902b7";
const SHAPE: Shape = Shape { supernodes: 1, clusters: 1, nodes: 3 };

/// Uploads and downloads a file within the trace. The file has one large chunk and one small chunk.
fn transfer(installation: &Installation) {
    let (source, copy) = (installation.scratch().join("source"), installation.scratch().join("copy"));
    write_generated(&source, CHUNK + 1, 1);
    let [source, copy] = [source, copy].map(|path| path.to_str().unwrap().to_owned());
    for arguments in [["upload", &source, "/admin/file"], ["download", "/admin/file", &copy]] {
        let mut command = installation.command();
        command.env("TRACEPARENT", format!("00-{TRACE}-{CLIENT_SPAN}-01"));
        Ran::of(command.args(arguments)).ok();
    }
}

/// Waits until `steps` appear in log lines that carry the trace id.
#[cfg(not(feature = "otlp"))]
fn wait_until_logged(installation: &Installation, steps: &[&str]) {
    until("each step to be logged with the id", || {
        let logs = installation.logs();
        let lines: Vec<&str> = logs.lines().filter(|line| line.contains(TRACE)).collect();
        steps.iter().all(|step| lines.iter().any(|line| line.contains(step)))
    });
}

#[cfg(not(feature = "otlp"))]
#[test]
fn the_id_of_a_command_is_in_the_logs_of_all_servers() {
    let installation =
        Installation::start_with(SHAPE, &[SMALL_CHUNKS, &[("DBFS__LOG__FILTER", "info,dbfs=debug")]].concat());
    transfer(&installation);
    let calls = ["OpenUpload", "PlanChunks", "Seal", "Resolve", "GetManifest"].map(|call| format!("call=\"{call}\""));
    wait_until_logged(&installation, &calls.each_ref().map(String::as_str));
    wait_until_logged(&installation, &["put{", "get{", "publish{"]);
    dbfs_tests::skip_unavailable(
        dbfs_tests::Unavailable::OtlpBuild,
        "this build exports no traces; run: cargo test -p dbfs --features otlp --test real traces",
    );
}

#[cfg(feature = "otlp")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_is_one_trace() {
    let collector = collector::Collector::start().await;
    let environment = [("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint()), ("OTEL_BSP_SCHEDULE_DELAY", "100")];
    let installation = Installation::start_with(SHAPE, &[SMALL_CHUNKS, &environment].concat());
    tokio::task::block_in_place(|| transfer(&installation));
    let spans = until("the whole trace", || {
        let spans = collector.spans_of(TRACE);
        let count = |name: &str| spans.iter().filter(|span| span.name == name).count();
        // Four puts are expected, because each of the two chunks is written to a primary and a delegate.
        (count("put") >= 4 && count("get") >= 2 && count("publish") == 1 && count("GetManifest") >= 1).then_some(spans)
    });
    let parent_of = |name: &str| {
        let span = spans.iter().find(|span| span.name == name).unwrap();
        spans.iter().find(|other| other.span == span.parent).map_or(span.parent.as_str(), |parent| &parent.name)
    };
    assert_eq!(
        ["OpenUpload", "PlanChunks", "Seal", "publish"].map(parent_of),
        [CLIENT_SPAN, CLIENT_SPAN, CLIENT_SPAN, "Seal"]
    );
    let forwarded = spans.iter().filter(|span| span.name == "put" && span.parent != CLIENT_SPAN);
    let by_another = |span: &&collector::ExportedSpan| {
        spans.iter().any(|other| other.span == span.parent && other.instance != span.instance && other.name == "put")
    };
    assert_eq!(forwarded.filter(by_another).count(), 2, "{spans:#?}");
    let served = |service: &str| spans.iter().any(|span| span.service == service);
    assert!(served("dbfs-supernodes") && served("dbfs-alpha"));
    // One failed span is expected, because the command first checks whether the file exists.
    let failed = spans.iter().filter(|span| !span.failure.is_empty()).map(|span| (&*span.name, &*span.failure));
    assert_eq!(failed.collect::<Vec<_>>(), [("Stat", "E_NOT_FOUND")]);
    assert!(spans.iter().all(|span| span.events.is_empty()), "{spans:#?}");
}
