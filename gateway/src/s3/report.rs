//! Reports the outcome of a request in the log and the metrics.

use axum::http::StatusCode;
use axum::response::Response;

use super::error::{Code, Error};
use crate::exchange::Exchange;

/// Logs and counts a finished request.
pub(super) fn count(exchange: &Exchange, operation: &str, status: StatusCode) {
    let from = exchange.address;
    tracing::debug!(id = exchange.id(), operation, status = status.as_u16(), %from, "request answered");
    let metrics = &exchange.gateway.metrics;
    metrics.s3_requests.with_label_values(&[operation, status.as_str()]).inc();
    metrics.s3_request_seconds.with_label_values(&[operation]).observe(exchange.elapsed().as_secs_f64());
}

pub(super) fn error_response(exchange: &Exchange, operation: &str, error: Error) -> Response {
    let id = exchange.id();
    exchange.notes.set_error(error.code.name());
    if matches!(error.code, Code::InternalError | Code::ServiceUnavailable) {
        tracing::warn!(id, operation, detail = error.message, "request failed");
    }
    error.into_response(&id)
}
