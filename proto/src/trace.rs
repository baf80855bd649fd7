//! The trace id of an operation. A client sends it with each request; servers log it and pass it on to each other. The
//! id uses the W3C Trace Context format (<https://www.w3.org/TR/trace-context/>), so that callers can supply their own.

use std::future::Future;

use common::ids::RequestId;
use common::random::Random;
use tokio::task::futures::TaskLocalFuture;
use tonic::metadata::{Ascii, MetadataValue};

/// Metadata key of a [`TraceParent`] in a request.
pub const TRACE_PARENT_HEADER: &str = "traceparent";
/// Metadata key of the request id in a reply. The request id is the trace id.
pub const REQUEST_ID_HEADER: &str = "x-request-id";

tokio::task_local! {
    /// The trace context of the request that this task handles.
    static HANDLED: TraceParent;
}

/// One span of a trace. It is sent to the next process as `00-TRACE-SPAN-FLAGS`, in lower-case hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TraceParent {
    id: RequestId,
    span: u64,
    flags: u8,
    /// The span of the caller.
    parent: Option<u64>,
}

impl TraceParent {
    /// Begins a new trace. It is marked as sampled, so the servers decide which spans to export.
    pub fn new(random: &Random) -> Self {
        Self { id: RequestId::new(random.bytes()), span: span_id(random), flags: 1, parent: None }
    }

    /// Parses a header value. Returns `None` if it is invalid or uses a later version of the standard.
    pub fn parse(text: &str) -> Option<Self> {
        let fields: Vec<&str> = text.split('-').collect();
        let &["00", trace, span, flags] = fields.as_slice() else { return None };
        let is_number = |field: &str, digits| {
            field.len() == digits && field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        };
        let is_valid = is_number(trace, 32) && is_number(span, 16) && is_number(flags, 2);
        let id = trace.parse().ok().filter(|id: &RequestId| is_valid && *id.bytes() != [0; 16])?;
        let span = u64::from_str_radix(span, 16).ok().filter(|span| *span != 0)?;
        Some(Self { id, span, flags: u8::from_str_radix(flags, 16).ok()?, parent: None })
    }

    /// Creates this process's span as a child of `self`, which the caller sent.
    #[must_use]
    pub fn child(self, random: &Random) -> Self {
        Self { span: span_id(random), parent: Some(self.span), ..self }
    }

    /// The id of the trace.
    pub const fn id(self) -> RequestId {
        self.id
    }

    /// The id of this span.
    pub const fn span(self) -> u64 {
        self.span
    }

    /// The id of the caller's span, if this is a child span.
    pub const fn parent(self) -> Option<u64> {
        self.parent
    }

    /// Whether the trace is marked as sampled.
    pub const fn is_sampled(self) -> bool {
        self.flags & 1 == 1
    }

    /// The value of the header, for the next process.
    pub fn header(self) -> MetadataValue<Ascii> {
        self.to_string().parse().expect("digits and hyphens are valid in a header")
    }

    /// Runs `work` as the handler of this trace's request. Inside `work`, [`TraceParent::handled`] returns this value.
    pub fn handle<F: Future>(self, work: F) -> TaskLocalFuture<Self, F> {
        HANDLED.scope(self, work)
    }

    /// The trace of the request that the current task handles.
    pub fn handled() -> Option<Self> {
        HANDLED.try_with(|trace| *trace).ok()
    }
}

impl std::fmt::Display for TraceParent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "00-{}-{:016x}-{:02x}", self.id, self.span, self.flags)
    }
}

/// Returns a random span id, which is never 0.
fn span_id(random: &Random) -> u64 {
    random.number() | 1
}

/// Opens a `tracing` span within a trace: `trace_span!(DEBUG, "put", trace, attempt = ...)`. The log shows the trace
/// id. Only exporters see the fields that begin with `trace.`.
#[macro_export]
macro_rules! trace_span {
    ($level:ident, $name:literal, $trace:expr $(, $($field:tt)+)?) => {
        ::tracing::span!(
            ::tracing::Level::$level,
            $name,
            $($($field)+,)?
            id = %$trace.id(),
            trace.span = $trace.span(),
            trace.parent = $trace.parent(),
            trace.sampled = $trace.is_sampled(),
        )
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_trace_headers_are_refused() {
        let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        let parsed = TraceParent::parse(valid).unwrap();
        assert_eq!((parsed.id().to_string().as_str(), parsed.to_string().as_str()), (&valid[3..35], valid));
        let [no_trace, no_span] = [&valid[3..35], &valid[36..52]].map(|id| valid.replace(id, &"0".repeat(id.len())));
        let (upper, longer) = (valid.replace('b', "B"), format!("{valid}-1"));
        let other_version = valid.replacen("00", "01", 1);
        for invalid in ["", "x\n", &valid[1..], &valid[..54], &no_trace, &no_span, &upper, &longer, &other_version] {
            assert_eq!(TraceParent::parse(invalid), None, "{invalid}");
        }
        let new = TraceParent::new(&Random::seeded(1));
        assert_eq!(TraceParent::parse(new.header().to_str().unwrap()), Some(new));
    }

    #[tokio::test]
    async fn child_span_keeps_the_trace_and_gets_its_own_id() {
        let random = Random::seeded(1);
        let caller = TraceParent::new(&random);
        let own = caller.child(&random);
        assert_eq!((own.id(), own.parent(), own.flags), (caller.id(), Some(caller.span()), caller.flags));
        assert_ne!(own.span(), caller.span());
        assert_eq!(own.handle(async { TraceParent::handled() }).await, Some(own));
        assert_eq!(TraceParent::handled(), None);
    }
}
