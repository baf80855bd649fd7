//! An OpenTelemetry collector in the test process that stores the received spans.

use std::sync::{Arc, Mutex};

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{TraceService, TraceServiceServer};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

/// A span, with its ids in hexadecimal digits.
#[derive(Clone, Debug)]
pub(crate) struct ExportedSpan {
    pub(crate) service: String,
    pub(crate) instance: String,
    pub(crate) name: String,
    pub(crate) trace: String,
    pub(crate) span: String,
    pub(crate) parent: String,
    /// The error code; empty if the span's operation succeeded.
    pub(crate) failure: String,
    pub(crate) events: Vec<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Collector {
    endpoint: String,
    spans: Arc<Mutex<Vec<ExportedSpan>>>,
}

impl Collector {
    /// Starts the collector on the current runtime.
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let collector = Self { endpoint, ..Self::default() };
        let service = TraceServiceServer::new(collector.clone());
        tokio::spawn(Server::builder().serve_with_incoming(service, TcpIncoming::from(listener)));
        collector
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// The number of spans received so far.
    #[allow(dead_code, reason = "only one of the tests counts all")]
    pub(crate) fn span_count(&self) -> usize {
        self.spans.lock().unwrap().len()
    }

    /// The spans of `trace` so far.
    pub(crate) fn spans_of(&self, trace: &str) -> Vec<ExportedSpan> {
        let spans = self.spans.lock().unwrap();
        spans.iter().filter(|span| span.trace == trace).cloned().collect()
    }
}

fn text(attributes: &[KeyValue], key: &str) -> String {
    let value = attributes.iter().find(|attribute| attribute.key == key).and_then(|found| found.value.clone());
    match value.and_then(|value| value.value) {
        Some(Value::StringValue(text)) => text,
        other => panic!("{key} is {other:?}"),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        for process in request.into_inner().resource_spans {
            let resource = process.resource.unwrap().attributes;
            let exported = process.scope_spans.into_iter().flat_map(|scope| scope.spans).map(|span| ExportedSpan {
                service: text(&resource, "service.name"),
                instance: text(&resource, "service.instance.id"),
                name: span.name,
                trace: hex(&span.trace_id),
                span: hex(&span.span_id),
                parent: hex(&span.parent_span_id),
                failure: span.status.map(|status| status.message).unwrap_or_default(),
                events: span.events.into_iter().map(|event| event.name).collect(),
            });
            self.spans.lock().unwrap().extend(exported);
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}
