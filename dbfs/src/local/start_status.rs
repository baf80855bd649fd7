//! Shows the state of every process during a start: redrawn in place on a terminal, otherwise one line per change.

use std::io::Write;

use cli::output::console::{Colour, Console, Shown};
use cli::output::human;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) state: String,
    pub(crate) ready: bool,
}

#[derive(Debug)]
pub(crate) struct StartStatus {
    console: Console,
    rows: Vec<Row>,
}

impl StartStatus {
    pub(crate) fn new(console: &Console) -> Self {
        Self { console: console.clone(), rows: Vec::new() }
    }

    /// Replaces the rows on display; does nothing if they are the same.
    pub(crate) fn show(&mut self, rows: Vec<Row>) {
        if rows == self.rows {
            return;
        }
        if self.console.shown() == Shown::Bar {
            self.draw(&rows);
        } else {
            for row in rows.iter().filter(|row| !self.rows.contains(row)) {
                self.console.note(&format!("{}: {}", row.name, row.state));
            }
        }
        self.rows = rows;
    }

    fn draw(&self, rows: &[Row]) {
        let cells = |row: &Row| {
            let (mark, colour) = if row.ready { ("*", Colour::Green) } else { ("-", Colour::Yellow) };
            vec![self.console.paint(colour, mark), row.name.clone(), row.address.clone(), row.state.clone()]
        };
        let table: Vec<Vec<String>> = rows.iter().map(cells).collect();
        let mut text = String::new();
        if !self.rows.is_empty() {
            // Moves the cursor up to the first row.
            text.push_str(&format!("\x1b[{}A", self.rows.len()));
        }
        for line in human::table(&table, &[]) {
            text.push_str("\x1b[2K");
            text.push_str(&line);
            text.push('\n');
        }
        // A closed stderr cannot be reported to anybody.
        let _ = std::io::stderr().write_all(text.as_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cli::options::Options;
    use std::sync::{Arc, Mutex};

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl Write for Written {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend_from_slice(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_line_for_every_change_and_no_other() {
        let written = Written::default();
        let console = Console::to_writers(&Options::default(), Box::new(std::io::sink()), Box::new(written.clone()));
        let mut status = StartStatus::new(&console);
        let row = |name: &str, state: &str| Row {
            name: name.to_owned(),
            address: String::new(),
            state: state.to_owned(),
            ready: false,
        };
        status.show(vec![row("a", "starting"), row("b", "starting")]);
        status.show(vec![row("a", "starting"), row("b", "live")]);
        status.show(vec![row("a", "starting"), row("b", "live")]);
        let text = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        assert_eq!(text, "a: starting\nb: starting\nb: live\n");
    }
}
