//! The export of a server's traces, which needs the feature `otlp`.

use cli::context::Context;
use cli::output::failure::Failure;
use common::telemetry::Exporter;
use server::probes::Owner;

/// Creates a trace exporter for the server `process`, if the environment configures a collector.
#[cfg(feature = "otlp")]
pub(crate) fn exporter(context: &Context, process: &Owner) -> Result<Option<Exporter>, Failure> {
    if !otlp::is_configured(|name| context.environment.get(name)) {
        return Ok(None);
    }
    let exporter = otlp::exporter(&format!("dbfs-{}", process.cluster), &process.node, None);
    exporter.map(Some).map_err(|error| Failure::of(client::ErrorCode::Config, format!("cannot export traces: {error}")))
}

#[cfg(not(feature = "otlp"))]
#[allow(clippy::unnecessary_wraps, reason = "it can fail with the otlp feature")]
pub(crate) const fn exporter(_context: &Context, _process: &Owner) -> Result<Option<Exporter>, Failure> {
    Ok(None)
}
