//! The terminal: writes results to stdout and everything else to stderr.
//!
//! Invariant: stdout carries only the result, so that it can be piped. Progress, notes, hints, questions and errors
//! go to stderr.

use proto::error::ErrorCode;
use std::borrow::Cow;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;

use crate::options::{Environment, Options, When};
use crate::output::failure::Failure;
use crate::output::human;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shown {
    /// A progress bar that is redrawn.
    Bar,
    /// A progress line every 10 s.
    Lines,
    Nothing,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Colour {
    Red,
    Green,
    Yellow,
    /// A heading or command.
    Bold,
    Dim,
}

/// The standard streams that were closed when the process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Closed {
    pub stdin: bool,
    pub stdout: bool,
}

/// How a command reacts to a failed write to stdout.
#[derive(Default)]
enum OutputMode {
    /// The output is the command's only result, so a failed write fails the command.
    #[default]
    Purpose,
    /// The output only reports changes. The command continues, and returns the first write error when it finishes.
    Report(Option<Failure>),
}

/// A cloneable handle to the terminal.
#[derive(Clone)]
pub struct Console {
    out: Arc<Mutex<Box<dyn Write + Send>>>,
    output: Arc<Mutex<OutputMode>>,
    closed: Closed,
    err: Arc<Mutex<Box<dyn Write + Send>>>,
    json: bool,
    quiet: bool,
    verbose: u8,
    yes: bool,
    dry_run: bool,
    shown: Shown,
    err_colour: bool,
    out_colour: bool,
    /// Whether stdout and stderr are terminals. On a terminal, control characters in names must be escaped.
    out_is_terminal: bool,
    err_is_terminal: bool,
    asks: bool,
}

impl Console {
    /// Creates the console of this process according to `options`.
    pub fn of_process(options: &Options, environment: &Environment) -> Self {
        let stderr_is_terminal = std::io::stderr().is_terminal();
        let colour = |seen: bool| match options.color {
            When::Always => true,
            When::Never => false,
            When::Auto => seen && environment.get("NO_COLOR").is_none() && environment.get("TERM") != Some("dumb"),
        };
        let shown = match options.progress {
            _ if options.quiet => Shown::Nothing,
            // A progress bar would corrupt JSON output.
            When::Always | When::Auto if options.json => Shown::Lines,
            When::Always | When::Auto if stderr_is_terminal => Shown::Bar,
            When::Always | When::Auto => Shown::Lines,
            When::Never => Shown::Nothing,
        };
        Self {
            out: Arc::new(Mutex::new(Box::new(BufWriter::new(std::io::stdout())))),
            output: Arc::default(),
            closed: Closed::default(),
            err: Arc::new(Mutex::new(Box::new(std::io::stderr()))),
            json: options.json,
            quiet: options.quiet,
            verbose: options.verbose,
            yes: options.yes,
            dry_run: options.dry_run,
            shown,
            err_colour: colour(stderr_is_terminal),
            out_colour: colour(std::io::stdout().is_terminal()) && !options.json,
            out_is_terminal: std::io::stdout().is_terminal(),
            err_is_terminal: stderr_is_terminal,
            // A prompt would corrupt JSON output.
            asks: stderr_is_terminal && std::io::stdin().is_terminal() && !options.json,
        }
    }

    /// Creates a console that writes to `out` and `err` and never asks questions.
    pub fn to_writers(options: &Options, out: Box<dyn Write + Send>, err: Box<dyn Write + Send>) -> Self {
        Self {
            out: Arc::new(Mutex::new(out)),
            err: Arc::new(Mutex::new(err)),
            shown: Shown::Nothing,
            err_colour: false,
            out_colour: false,
            out_is_terminal: false,
            err_is_terminal: false,
            asks: false,
            ..Self::of_process(options, &Environment::default())
        }
    }

    /// Creates a console that discards its output. `is_terminal` selects whether stdout counts as a terminal.
    #[cfg(test)]
    pub(crate) fn discarding(is_terminal: bool) -> Self {
        let console = Self::to_writers(&Options::default(), Box::new(io::sink()), Box::new(io::sink()));
        Self { out_is_terminal: is_terminal, ..console }
    }

    /// Marks standard streams that were closed when the process started.
    #[must_use]
    pub const fn without(mut self, closed: Closed) -> Self {
        self.closed = closed;
        self
    }

    /// Lets the command continue after a failed write to stdout. Commands that make changes call this, because the
    /// process that reads their output may exit early (`dbfs upload -r ... | head`).
    pub fn only_reports(&self) {
        *self.output.lock() = OutputMode::Report(None);
    }

    /// Fails if stdin was closed when the process started.
    pub fn check_stdin(&self) -> Result<(), Failure> {
        if self.closed.stdin {
            return Err(Failure::usage("stdin is closed").hint("use < /dev/null for an empty file"));
        }
        Ok(())
    }

    /// Fails if stdout was closed when the process started.
    pub fn check_stdout(&self) -> Result<(), Failure> {
        if self.closed.stdout {
            return Err(Failure::output(&io::Error::other("stdout is closed")));
        }
        Ok(())
    }

    /// Writes to stdout, and handles a failed write according to [`OutputMode`].
    fn write_out(&self, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<(), Failure> {
        let written = write(&mut **self.out.lock()).map_err(|error| Failure::output(&error));
        match (&mut *self.output.lock(), written) {
            (OutputMode::Report(first), Err(failure)) => {
                first.get_or_insert(failure);
                Ok(())
            }
            (_, written) => written,
        }
    }

    /// Like [`Console::write_out`], but in [`OutputMode::Purpose`] mode it also fails if stdout was closed when the
    /// process started.
    fn write_result(&self, write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> Result<(), Failure> {
        if matches!(*self.output.lock(), OutputMode::Purpose) {
            self.check_stdout()?;
        }
        self.write_out(write)
    }

    pub const fn is_json(&self) -> bool {
        self.json
    }

    /// The number of `-v` flags.
    pub const fn verbosity(&self) -> u8 {
        self.verbose
    }

    pub const fn shown(&self) -> Shown {
        self.shown
    }

    pub const fn can_ask(&self) -> bool {
        self.asks
    }

    /// Whether stdout is a terminal. If so, the output can be redrawn, and control characters in names must be escaped.
    pub const fn is_screen(&self) -> bool {
        self.out_is_terminal
    }

    /// Formats a name for stdout. The name is escaped on a terminal and unchanged elsewhere, so that a pipe receives
    /// valid paths.
    pub fn name_out(&self, name: &str) -> String {
        shown_name(name, self.out_is_terminal)
    }

    /// Formats a name for a message on stderr. The name is escaped only if stderr is a terminal and the output is not
    /// JSON.
    pub fn name(&self, name: &str) -> String {
        shown_name(name, self.err_is_terminal && !self.json)
    }

    /// Writes a line of the result. Control characters are escaped only on a terminal.
    pub fn line(&self, text: &str) -> Result<(), Failure> {
        let text = self.escaped(text, self.out_is_terminal);
        self.write_result(|out| writeln!(out, "{text}"))
    }

    /// Writes rows of the result in aligned columns. `right` selects right-aligned columns.
    pub fn table(&self, rows: &[Vec<String>], right: &[bool]) -> Result<(), Failure> {
        human::table(rows, right).iter().try_for_each(|line| self.line(line))
    }

    /// Like [`Console::table`], with a `header` row if stdout is a terminal.
    pub fn table_with_header(&self, header: &[&str], rows: &[Vec<String>], right: &[bool]) -> Result<(), Failure> {
        self.format_table(header, rows, right).iter().try_for_each(|line| self.line(line))
    }

    /// Prints one JSON object for each item, or a table with one `row` for each.
    pub(crate) fn list<T: Serialize>(
        &self,
        header: &[&str],
        items: &[T],
        row: impl Fn(&T) -> Vec<String>,
    ) -> Result<(), Failure> {
        if self.json {
            return items.iter().try_for_each(|item| self.object(item));
        }
        self.table_with_header(header, &Vec::from_iter(items.iter().map(row)), &[])
    }

    /// Formats rows in aligned columns. Adds the `header` row only if stdout is a terminal and there are rows, so that
    /// scripts never have to skip it.
    pub fn format_table(&self, header: &[&str], rows: &[Vec<String>], right: &[bool]) -> Vec<String> {
        if !self.out_is_terminal || header.is_empty() || rows.is_empty() {
            return human::table(rows, right);
        }
        let header: Vec<String> = header.iter().map(|title| self.paint_out(Colour::Bold, title)).collect();
        let all: Vec<Vec<String>> = std::iter::once(header).chain(rows.iter().cloned()).collect();
        human::table(&all, right)
    }

    /// Writes the only result of a command: `value` as a JSON document, or `text`.
    pub fn answer(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.json { self.document(value) } else { self.line(&text()) }
    }

    /// Writes one of several results: `value` as a JSON object on one line, or `text`.
    pub fn item(&self, value: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        if self.json { self.object(value) } else { self.line(&text()) }
    }

    /// Writes bytes of the result unchanged.
    pub fn raw(&self, bytes: &[u8]) -> Result<(), Failure> {
        self.write_result(|out| out.write_all(bytes))
    }

    /// Writes the result as one JSON document, indented for readability.
    pub fn document(&self, value: &impl Serialize) -> Result<(), Failure> {
        self.line(&map_json_error(match self.mark_dry_run(value) {
            Some(marked) => serde_json::to_string_pretty(&marked),
            None => serde_json::to_string_pretty(value),
        })?)
    }

    /// Writes one JSON object of a stream, on one line.
    pub fn object(&self, value: &impl Serialize) -> Result<(), Failure> {
        self.line(&map_json_error(match self.mark_dry_run(value) {
            Some(marked) => serde_json::to_string(&marked),
            None => serde_json::to_string(value),
        })?)
    }

    /// In a dry run, returns the JSON object `value` with the field `dry_run`.
    fn mark_dry_run(&self, value: &impl Serialize) -> Option<serde_json::Value> {
        let mut value = self.dry_run.then(|| serde_json::to_value(value))?.ok()?;
        value.as_object_mut()?.insert("dry_run".to_owned(), true.into());
        Some(value)
    }

    /// Says that the command is a dry run, if it is one. The notice goes to stderr, because scripts read the planned
    /// paths from stdout.
    pub fn announce_dry_run(&self) {
        if self.dry_run {
            self.message("dry run: nothing will be changed");
        }
    }

    /// For `--dry-run`, prints a path that a real run would change.
    pub(crate) fn print_planned(&self, path: &str) -> Result<(), Failure> {
        self.item(&serde_json::json!({ "path": path, "dry_run": true }), || self.name_out(path))
    }

    pub fn flush(&self) -> Result<(), Failure> {
        self.write_out(|out| out.flush())
    }

    /// Flushes stdout at the end of the command.
    pub fn finish(&self) -> Result<(), Failure> {
        self.flush()?;
        match &mut *self.output.lock() {
            OutputMode::Report(Some(failure)) => Err(failure.clone()),
            _ => Ok(()),
        }
    }

    /// Prints an informational message to stderr, unless `-q` is set.
    pub fn note(&self, text: &str) {
        if !self.quiet {
            self.message(text);
        }
    }

    /// Like [`Console::note`], while a progress bar may be shown. The bar is redrawn below the note.
    pub(crate) fn note_above_bar(&self, text: &str) {
        self.clear_bar();
        self.note(text);
    }

    /// Erases the progress bar, if one may be shown, so that the next output begins on an empty line.
    pub fn clear_bar(&self) {
        if self.shown == Shown::Bar {
            let _ = write!(self.err.lock(), "\r\u{1b}[2K");
        }
    }

    /// Prints an important message to stderr, even with `-q`. With `--json`, prints the object `{"note": ...}`.
    pub fn message(&self, text: &str) {
        if self.json {
            self.write_err(&serde_json::json!({ "note": text }).to_string());
        } else {
            self.write_err(text);
        }
    }

    /// Prints a warning to stderr. With `--json`, prints the object `{"warning": ...}`.
    pub fn warn(&self, text: &str) {
        if self.json {
            self.write_err(&serde_json::json!({ "warning": text }).to_string());
        } else {
            self.write_err(&format!("{} {text}", self.paint(Colour::Yellow, "warning:")));
        }
    }

    /// Prints a failure to stderr: text, or one JSON object.
    pub fn failure(&self, failure: &Failure) {
        if failure.is_silent() {
            return;
        }
        if self.json {
            self.write_err(&serde_json::to_string(failure).unwrap_or_else(|_| failure.to_string()));
            return;
        }
        let mark = self.paint(Colour::Red, &format!("error[{}]:", failure.code));
        self.write_err(&format!("{mark} {}", failure.message));
        // Skips a hint that is empty or only repeats the end of the message.
        if !failure.message.ends_with(&failure.hint) {
            self.write_err(&format!("{} {}", self.paint(Colour::Bold, "hint:"), failure.hint));
        }
        if !failure.request_id.is_empty() {
            self.write_err(&format!("request: {}", failure.request_id));
        }
    }

    /// See [`crate::context::Context::confirm`]. Blocks.
    pub(crate) fn confirm(&self, question: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        let otherwise = "use --yes to confirm in advance, or --dry-run to see what the command would do";
        self.confirm_interactively(question, otherwise)
    }

    /// Like [`Console::confirm`], but ignores `--yes`. `otherwise` is the hint shown if there is no terminal.
    pub(crate) fn confirm_interactively(&self, question: &str, otherwise: &str) -> Result<(), Failure> {
        if !self.asks {
            return Err(Failure::usage(format!("{question} There is no terminal to ask on.")).hint(otherwise));
        }
        let answer = self.ask(&format!("{question} [y/N] "))?;
        if matches!(answer.trim(), "y" | "Y" | "yes") {
            Ok(())
        } else {
            Err(Failure::of(ErrorCode::Declined, "nothing was done"))
        }
    }

    /// Asks a question and returns the line that the user types. Blocks.
    pub(crate) fn ask(&self, question: &str) -> Result<String, Failure> {
        // Treats a closed terminal as an empty answer.
        let question = human::for_screen(question);
        let _ = write!(self.err.lock(), "{question}").and_then(|()| std::io::stderr().flush());
        let mut answer = String::new();
        std::io::stdin()
            .read_line(&mut answer)
            .map_err(|error| Failure::usage(format!("cannot read the answer: {error}")))?;
        Ok(answer)
    }

    /// Whether stdout has colours.
    pub const fn has_colour(&self) -> bool {
        self.out_colour
    }

    /// Colours text for stderr, if colours are enabled.
    pub fn paint(&self, colour: Colour, text: &str) -> String {
        paint_if(self.err_colour, colour, text)
    }

    /// Colours text for stdout, if colours are enabled.
    pub fn paint_out(&self, colour: Colour, text: &str) -> String {
        paint_if(self.out_colour, colour, text)
    }

    fn write_err(&self, text: &str) {
        // A failed write to stderr cannot be reported anywhere.
        let _ = writeln!(self.err.lock(), "{}", self.escaped(text, self.err_is_terminal));
    }

    /// Escapes control characters if the text goes to a terminal.
    fn escaped<'a>(&self, text: &'a str, on_terminal: bool) -> Cow<'a, str> {
        match (on_terminal, self.json) {
            (false, _) => text.into(),
            (true, false) => human::for_screen(text).into(),
            (true, true) => human::json_for_screen(text).into(),
        }
    }
}

fn shown_name(name: &str, on_terminal: bool) -> String {
    if on_terminal { human::plain(name) } else { name.to_owned() }
}

fn paint_if(wanted: bool, colour: Colour, text: &str) -> String {
    let code = match colour {
        _ if !wanted => return text.to_owned(),
        Colour::Red => "1;31",
        Colour::Green => "32",
        Colour::Yellow => "33",
        Colour::Bold => "1",
        Colour::Dim => "2",
    };
    format!("\u{1b}[{code}m{text}\u{1b}[0m")
}

fn map_json_error(result: Result<String, serde_json::Error>) -> Result<String, Failure> {
    result.map_err(|error| Failure::output(&error.into()))
}

impl std::fmt::Debug for Console {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Console").field("shown", &self.shown).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Default)]
    struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

    impl Write for CapturedOutput {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    impl CapturedOutput {
        fn text(&self) -> String {
            String::from_utf8(std::mem::take(&mut *self.0.lock())).unwrap()
        }
    }

    #[test]
    fn control_characters_in_names_are_escaped_only_on_a_terminal() {
        const NAME: &str = "a\u{1b}[2J\u{202e}b";
        for seen in [true, false] {
            let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
            let options = Options::default();
            let mut console = Console::to_writers(&options, Box::new(out.clone()), Box::new(err.clone()));
            (console.out_is_terminal, console.err_is_terminal) = (seen, seen);
            let shown = if seen { "a\\u{1b}[2J\\u{202e}b".to_owned() } else { NAME.to_owned() };
            console.line(NAME).unwrap();
            assert_eq!(out.text(), format!("{shown}\n"));
            console.failure(&Failure::usage(NAME).hint(format!("check {NAME}")));
            let said = err.text();
            assert_eq!(said.matches(&shown).count(), 2, "{said:?}");
            console.warn(NAME);
            assert_eq!(err.text(), format!("warning: {shown}\n"));
            assert_eq!([console.name(NAME), console.name_out(NAME)], [shown.clone(), shown]);
            console.json = true;
            // JSON escapes control characters itself, so its text is the same everywhere.
            assert_eq!(console.name(NAME), NAME);
            console.document(&NAME).unwrap();
            let printed = out.text();
            assert_eq!(serde_json::from_str::<String>(&printed).unwrap(), NAME);
            console.warn(NAME);
            let said = err.text();
            let warning: serde_json::Value = serde_json::from_str(&said).unwrap();
            assert_eq!(warning["warning"], NAME);
            for text in [printed, said] {
                assert_eq!(text.contains('\u{202e}'), !seen, "{text:?}");
            }
        }
    }

    #[test]
    fn table_has_a_header_only_on_a_terminal() {
        let rows = [vec!["ann".to_owned(), "7".to_owned()]];
        let header = ["NAME", "SIZE"];
        assert_eq!(
            Console::discarding(true).format_table(&header, &rows, &[false, true]),
            ["NAME  SIZE", "ann      7"]
        );
        assert_eq!(Console::discarding(false).format_table(&header, &rows, &[false, true]), ["ann  7"]);
        assert!(Console::discarding(true).format_table(&header, &[], &[]).is_empty());
    }

    #[test]
    fn dry_run_is_announced_even_if_quiet_and_marks_every_object() {
        for (json, dry_run) in [(false, true), (true, true), (true, false)] {
            let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
            let options = Options { json, dry_run, quiet: true, ..Options::default() };
            let console = Console::to_writers(&options, Box::new(out.clone()), Box::new(err.clone()));
            console.announce_dry_run();
            console.item(&serde_json::json!({}), String::new).unwrap();
            console.answer(&serde_json::json!({}), String::new).unwrap();
            assert_eq!(err.text().contains("dry run"), dry_run);
            assert_eq!(out.text().matches("dry_run").count(), if json && dry_run { 2 } else { 0 });
        }
    }

    #[test]
    fn hint_that_repeats_the_message_is_not_printed() {
        let err = CapturedOutput::default();
        let console = Console::to_writers(&Options::default(), Box::new(io::sink()), Box::new(err.clone()));
        console.failure(&Failure::usage("the login has expired: log in again").hint("log in again"));
        assert_eq!(err.text(), "error[E_USAGE]: the login has expired: log in again\n");
    }

    #[test]
    fn completed_items_of_a_partial_failure_are_not_a_warning() {
        use crate::context::Context;
        use crate::transfer::batch::BatchResult;

        let (options, err) = (Options::default(), CapturedOutput::default());
        let context = Context {
            console: Console::to_writers(&options, Box::new(io::sink()), Box::new(err.clone())),
            ..Context::of_process(options, Environment::default(), common::shutdown::Shutdown::new())
        };
        let mut batch = BatchResult::new(&context, "moved");
        batch.record_done("/me/a");
        batch.record_failure("/me/b", Failure::usage("/me/b is a directory"));
        assert!(batch.finish(None).is_err());
        assert_eq!(err.text(), "warning: not moved: /me/b is a directory [E_USAGE]\nmoved: /me/a\n");
    }
}
