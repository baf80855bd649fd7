//! Reports progress while an installation starts.
//!
//! A normal start prints one line at the beginning and one for each group that becomes ready. During start-up, the
//! processes pass through states that look like failures, such as having no leader. Their states are therefore shown
//! only with `-v`, if the start is slow, or if a process has failed. The states are redrawn in place on a terminal, and
//! otherwise printed once per change.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use cli::output::console::{Colour, Console, Shown};
use cli::output::human;

/// A start that takes longer than this shows the state of every process.
const SLOW_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Row {
    /// `supernodes`, `gateways` or `cluster NAME`.
    pub(crate) group: String,
    pub(crate) name: String,
    pub(crate) address: String,
    pub(crate) state: String,
    pub(crate) ready: bool,
}

#[derive(Debug)]
pub(crate) struct StartStatus {
    console: Console,
    has_begun: bool,
    is_detailed: bool,
    /// The groups that have been reported as ready.
    ready_groups: BTreeSet<String>,
    /// The rows on display; empty until details are shown.
    rows: Vec<Row>,
}

impl StartStatus {
    pub(crate) fn new(console: &Console) -> Self {
        Self {
            console: console.clone(),
            has_begun: false,
            is_detailed: console.verbosity() > 0,
            ready_groups: BTreeSet::new(),
            rows: Vec::new(),
        }
    }

    /// Shows the state of every process from now on.
    pub(crate) const fn enable_details(&mut self) {
        self.is_detailed = true;
    }

    /// Reports the changes since the last call. `elapsed` is the time since the start began.
    pub(crate) fn show(&mut self, rows: Vec<Row>, elapsed: Duration) {
        if !self.has_begun {
            self.has_begun = true;
            self.console.note(&format!("waiting for {} to start", human::count(rows.len() as u64, "server")));
        }
        if !self.is_detailed && elapsed >= SLOW_AFTER && rows.iter().any(|row| !row.ready) {
            self.console.note("the start is taking longer than usual");
            self.is_detailed = true;
        }
        if self.is_detailed {
            self.show_details(rows);
        } else {
            self.show_ready_groups(&rows);
        }
    }

    fn show_ready_groups(&mut self, rows: &[Row]) {
        for Row { group, .. } in rows {
            let is_ready = rows.iter().filter(|row| row.group == *group).all(|row| row.ready);
            if is_ready && self.ready_groups.insert(group.clone()) {
                self.console.note(&format!("{group}: ready"));
            }
        }
    }

    fn show_details(&mut self, rows: Vec<Row>) {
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
        let mut text = String::new();
        if !self.rows.is_empty() {
            // Moves the cursor up to the header.
            text.push_str(&format!("\x1b[{}A", self.rows.len() + 1));
        }
        for line in self.table(rows) {
            text.push_str("\x1b[2K");
            text.push_str(&line);
            text.push('\n');
        }
        // There is nowhere to report a closed stderr.
        let _ = std::io::stderr().write_all(text.as_bytes());
    }

    fn table(&self, rows: &[Row]) -> Vec<String> {
        let mut table = vec![["PROCESS", "ADDRESS", "READY", "STATE"].map(str::to_owned).to_vec()];
        for row in rows {
            let (ready, colour) = if row.ready { ("yes", Colour::Green) } else { ("no", Colour::Yellow) };
            let state = self.console.paint(colour, &row.state);
            table.push(vec![row.name.clone(), row.address.clone(), ready.to_owned(), state]);
        }
        human::table(&table, &[])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cli::options::Options;

    /// Also returns a function that reads the output so far.
    fn start_status(verbose: u8) -> (StartStatus, impl Fn() -> String) {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut options = Options::default();
        options.verbose += verbose;
        let console = Console::to_writers(&options, Box::new(std::io::sink()), Box::new(file.reopen().unwrap()));
        (StartStatus::new(&console), move || std::fs::read_to_string(file.path()).unwrap())
    }

    /// Rows for the processes `a` and `b` of one cluster.
    fn rows(a: &str, b: &str) -> Vec<Row> {
        let row = |name: &str, state: &str| Row {
            group: "cluster alpha".to_owned(),
            name: name.to_owned(),
            address: String::new(),
            state: state.to_owned(),
            ready: state == "live",
        };
        vec![row("a", a), row("b", b)]
    }

    #[test]
    fn normal_start_reports_each_ready_group_once() {
        let (mut status, written) = start_status(0);
        for (a, b) in [("starting", "starting"), ("suspect", "live"), ("live", "live"), ("live", "live")] {
            status.show(rows(a, b), Duration::ZERO);
        }
        assert_eq!(written(), "waiting for 2 servers to start\ncluster alpha: ready\n");
    }

    #[test]
    fn status_line_is_printed_only_on_a_change() {
        let (mut status, written) = start_status(1);
        for b in ["starting", "live", "live"] {
            status.show(rows("starting", b), Duration::ZERO);
        }
        assert_eq!(written(), "waiting for 2 servers to start\na: starting\nb: starting\nb: live\n");
    }

    #[test]
    fn slow_start_shows_every_process() {
        let (mut status, written) = start_status(0);
        status.show(rows("starting", "starting"), Duration::ZERO);
        status.show(rows("starting", "live"), SLOW_AFTER);
        assert!(written().ends_with("longer than usual\na: starting\nb: live\n"), "{}", written());
    }

    #[test]
    fn failed_start_shows_every_process() {
        let (mut status, written) = start_status(0);
        status.enable_details();
        status.show(rows("does not run", "live"), Duration::ZERO);
        assert!(written().ends_with("a: does not run\nb: live\n"), "{}", written());
    }

    #[test]
    fn terminal_table_has_a_header() {
        let table = start_status(1).0.table(&rows("starting", "live"));
        assert!(table.len() == 3 && table[0].starts_with("PROCESS"), "{table:?}");
    }
}
