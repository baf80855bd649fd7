//! Structured logs, written to stderr with one line per event. ERROR means that an operator must act. WARN is an
//! unexpected event that the process survived. INFO is a state change, and DEBUG is a request.
//!
//! Invariant: names, paths and messages that come from outside can neither forge a line nor flood the log. Every field
//! of every event and span is escaped and shortened here, at all levels.

use std::fmt::{self, Debug, Write};
use std::io::IsTerminal;

use tracing::field::{Field, Visit};
use tracing::{Dispatch, Subscriber};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::filter::ParseError;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FormatFields, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// Longer fields are truncated to this many characters.
const FIELD_CHARS_MAX: usize = 2000;

/// Fields whose names begin with this prefix are not logged.
const FOR_EXPORTERS: &str = "trace.";

/// A layer that receives this process's spans. It does not replace the text log.
pub type Exporter = Box<dyn Layer<Registry> + Send + Sync>;

/// Sends this process's logs to stderr. `filter` is a level (`info`) or directives (`info,dbfs_consensus=debug`); the
/// environment variable `DBFS_LOG` overrides it. The binary calls this once.
///
/// # Errors
/// The filter is invalid. It comes from `DBFS_LOG` if set, otherwise from `filter`.
pub fn start(filter: &str) -> Result<(), ParseError> {
    start_to(filter, std::io::stderr, std::io::stderr().is_terminal(), None)
}

/// Like [`start`], but writes the log to `writer` and passes spans to `exporter`. Each event is written in one call.
///
/// # Errors
/// The filter is invalid. It comes from `DBFS_LOG` if set, otherwise from `filter`.
pub fn start_to<W>(filter: &str, writer: W, with_colours: bool, exporter: Option<Exporter>) -> Result<(), ParseError>
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let directives = std::env::var("DBFS_LOG").unwrap_or_else(|_| filter.to_owned());
    let filter = EnvFilter::try_new(directives)?;
    // A second call keeps the first subscriber: tests in one process share it.
    let _ = tracing::dispatcher::set_global_default(subscriber(filter, writer, with_colours, exporter));
    Ok(())
}

/// Checks the syntax of a log filter.
///
/// # Errors
/// The reason why `filter` is invalid.
pub fn check_filter(filter: &str) -> Result<(), String> {
    EnvFilter::try_new(filter).map(drop).map_err(|error| error.to_string())
}

/// Builds the subscriber: the text log, and the exporter if there is one.
fn subscriber<W>(filter: EnvFilter, writer: W, with_colours: bool, exporter: Option<Exporter>) -> Dispatch
where
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    match exporter {
        None => Registry::default().with(text_layer(writer, with_colours)).with(filter).into(),
        // The exporter has a filter of its own.
        Some(exporter) => {
            Registry::default().with(exporter).with(text_layer(writer, with_colours).with_filter(filter)).into()
        }
    }
}

fn text_layer<S, W>(writer: W, with_colours: bool) -> impl Layer<S>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(with_colours).fmt_fields(SafeFields)
}

/// Writes fields one after the other, each escaped and shortened. Omits the fields that are meant for exporters.
struct SafeFields;

impl<'w> FormatFields<'w> for SafeFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut visitor = FieldWriter { writer, written: Ok(()), is_first: true };
        fields.record(&mut visitor);
        visitor.written
    }
}

struct FieldWriter<'w> {
    writer: Writer<'w>,
    written: fmt::Result,
    is_first: bool,
}

impl Visit for FieldWriter<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if self.written.is_ok() && !field.name().starts_with(FOR_EXPORTERS) {
            let gap = if std::mem::take(&mut self.is_first) { "" } else { " " };
            self.written = self.writer.write_str(gap).and_then(|()| write_field(&mut self.writer, field, value));
        }
    }
}

fn write_field(writer: &mut Writer<'_>, field: &Field, value: &dyn Debug) -> fmt::Result {
    if field.name() != "message" {
        write!(writer, "{}=", field.name())?;
    }
    let mut safe = EscapingWriter { writer, chars_left: FIELD_CHARS_MAX };
    match write!(safe, "{value:?}") {
        Err(_) if safe.chars_left == 0 => writer.write_str("..."),
        written => written,
    }
}

/// Whether a terminal interprets the character instead of displaying it. This covers control characters, line and
/// paragraph separators, and Unicode text direction controls.
pub fn is_deceptive(char: char) -> bool {
    let is_format = matches!(
        char,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    char.is_control() || is_format
}

/// Escapes characters that could end the line or change how a terminal shows it. Returns an error at the length limit,
/// which stops the formatting of the value.
struct EscapingWriter<'a, 'w> {
    writer: &'a mut Writer<'w>,
    chars_left: usize,
}

impl Write for EscapingWriter<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for char in text.chars() {
            self.chars_left = self.chars_left.checked_sub(1).ok_or(fmt::Error)?;
            if is_deceptive(char) {
                write!(self.writer, "{}", char.escape_default())?;
            } else {
                self.writer.write_char(char)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The log output of `work`.
    pub(crate) fn capture_logs(work: impl FnOnce()) -> String {
        let log = tempfile::NamedTempFile::new().unwrap();
        let subscriber = subscriber(EnvFilter::new("debug"), log.reopen().unwrap(), false, None);
        tracing::dispatcher::with_default(&subscriber, work);
        std::fs::read_to_string(log.path()).unwrap()
    }

    #[test]
    fn fields_for_exporters_are_not_logged() {
        let text = capture_logs(|| {
            let span =
                tracing::debug_span!("request", trace.span = 1, id = 7, code = tracing::field::Empty, trace.parent = 2);
            span.record("code", "E_X");
            let _entered = span.enter();
            tracing::debug!(kind = 3, "failed");
        });
        assert!(text.contains("request{id=7 code=\"E_X\"}") && text.contains("failed kind=3"), "{text}");
    }

    #[test]
    fn log_fields_are_escaped_and_truncated() {
        let forged = "eve\n2026-01-01T00:00:00Z ERROR dbfs: the disk is lost\r\u{1b}[2J\u{202e}\u{61c}";
        let long = "x".repeat(900_000);
        let text = capture_logs(|| {
            let span = tracing::debug_span!("request", agent = %forged, path = ?long);
            let _entered = span.enter();
            tracing::debug!(user = forged, path = %forged, error = %long, "{forged} and {long}");
        });
        assert_eq!(text.lines().count(), 1, "{text}");
        assert!(text.contains(r"eve\n2026") && text.contains("user=") && text.contains("..."), "{text}");
        assert!(!text.trim_end().contains(['\r', '\u{1b}', '\u{202e}', '\u{61c}']), "{text}");
        assert!(text.len() < 10_000, "{}", text.len());
    }
}
