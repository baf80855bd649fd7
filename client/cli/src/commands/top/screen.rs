//! The interactive screen of `dbfs top`. Redraws on key presses, status updates and timer ticks.
//!
//! Invariant: the terminal is restored however the command exits. [`Terminal`] restores it on drop, and the panic hook
//! restores it before printing the message.

use std::io;
use std::pin::pin;
use std::time::Duration;

use client::activity::Activity;
use client::names::Report;
use common::time::Instant;
use futures::{StreamExt, stream};
use proto::error::ErrorCode;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line as Row, Span};
use ratatui::widgets::Paragraph;
use ratatui::{DefaultTerminal, Frame};
use tokio::sync::{mpsc, watch};
use unicode_width::UnicodeWidthStr;

use super::feed::{Sample, StatusFeed};
use super::throughput::{History, Throughput};
use super::view::{self, Cell, Line, Order, Selection};
use crate::context::Context;
use crate::output::console::{Colour, Console};
use crate::output::failure::Failure;
use crate::output::human;

/// The delay between a status response and the next request.
const PERIOD: Duration = Duration::from_secs(2);
/// How often the displayed ages are redrawn.
const TICK: Duration = Duration::from_secs(1);
/// The poll timeout of the keyboard thread. The thread takes at most this long to exit.
const KEY_WAIT_MAX: Duration = Duration::from_millis(250);
const KEYS_MAX: usize = 64;
/// The number of columns that an arrow key scrolls horizontally.
const COLUMNS_AT_ONCE: usize = 8;

pub(super) async fn run(context: &Context, selection: Selection) -> Result<(), Failure> {
    let clock = &context.seams.clock;
    // Discards warnings, which would otherwise garble the screen.
    let silent = Console::to_writers(&context.options, Box::new(io::sink()), Box::new(io::sink()));
    let feed = StatusFeed::new(Context { console: silent, ..context.clone() });
    let (query, wanted) = watch::channel(selection.query());
    let mut updates = pin!(stream::unfold((feed, wanted, Duration::ZERO), |(mut feed, mut wanted, wait)| async move {
        // A key that selects other rows ends the wait.
        let _ = clock.timeout(wait, wanted.changed()).await;
        let query = *wanted.borrow_and_update();
        Some((feed.sample(query).await, (feed, wanted, PERIOD)))
    }));
    let mut terminal = Terminal::open()?;
    let mut keys = spawn_key_reader();
    let mut screen =
        Screen { has_colour: context.console.has_colour(), since: clock.now(), selection, ..Screen::default() };
    loop {
        terminal.0.draw(|frame| screen.draw(frame, clock.now())).map_err(|error| Failure::output(&error))?;
        tokio::select! {
            key = keys.recv() => match key {
                Some(Ok(key)) => match screen.handle_key(key) {
                    KeyAction::Quit => return Ok(()),
                    KeyAction::Interrupt => return Err(Failure::interrupted()),
                    KeyAction::Select => {
                        query.send_replace(screen.selection.query());
                    }
                    KeyAction::Other => {}
                },
                Some(Err(error)) => return Err(Failure::of(ErrorCode::Process, format!("cannot read the keyboard: {error}"))),
                None => return Err(Failure::interrupted()),
            },
            Some(update) = updates.next() => screen.update(update, clock.now())?,
            () = clock.sleep(TICK) => {}
        }
    }
}

/// The terminal in raw mode, on its alternate screen.
struct Terminal(DefaultTerminal);

impl Terminal {
    fn open() -> Result<Self, Failure> {
        ratatui::try_init().map(Self).map_err(|error| {
            // The initialization may have partly succeeded.
            let _ = ratatui::try_restore();
            Failure::output(&error)
        })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // A closed terminal does not need to be restored.
        let _ = ratatui::try_restore();
    }
}

/// Reads the keyboard on a separate thread, because reading blocks. Events other than key presses only trigger a
/// redraw.
fn spawn_key_reader() -> mpsc::Receiver<io::Result<Option<KeyEvent>>> {
    let (sender, keys) = mpsc::channel(KEYS_MAX);
    let next = || match event::poll(KEY_WAIT_MAX)? {
        true => event::read().map(Some),
        false => Ok(None),
    };
    tokio::task::spawn_blocking(move || {
        while !sender.is_closed() {
            let key = match next() {
                Ok(None) => continue,
                Ok(Some(Event::Key(key))) if key.kind == KeyEventKind::Press => Ok(Some(key)),
                Ok(Some(_)) => Ok(None),
                Err(error) => Err(error),
            };
            let is_over = key.is_err();
            if sender.blocking_send(key).is_err() || is_over {
                return;
            }
        }
    });
    keys
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum KeyAction {
    Quit,
    Interrupt,
    /// The selection has changed.
    Select,
    Other,
}

/// The state of the screen.
#[derive(Debug, Default)]
struct Screen {
    report: Option<Report>,
    /// Arrives with `report`.
    activity: Option<Result<Activity, String>>,
    selection: Selection,
    throughput: Option<Throughput>,
    history: History,
    /// Why the last status request failed.
    failure: Option<String>,
    /// When the last status arrived, or when the command started.
    since: Instant,
    order: Order,
    /// The first line and column of the body that are shown.
    top: usize,
    left: usize,
    /// The number of body lines that fit on the screen.
    page: usize,
    has_colour: bool,
}

impl Screen {
    /// Applies the result of a status request. Fails if the request failed and is not retryable.
    fn update(&mut self, update: Result<Sample, Failure>, now: Instant) -> Result<(), Failure> {
        match update {
            Ok(Sample { report, activity }) => {
                self.throughput = self.history.add(now, &report);
                self.report = Some(report);
                self.activity = Some(activity);
                self.failure = None;
                self.since = now;
            }
            Err(failure) if failure.retryable => self.failure = Some(failure.message),
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    fn handle_key(&mut self, key: Option<KeyEvent>) -> KeyAction {
        let Some(key) = key else {
            return KeyAction::Other;
        };
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return KeyAction::Interrupt,
            KeyCode::Char('q') | KeyCode::Esc => return KeyAction::Quit,
            KeyCode::Char('b') => {
                self.selection.by = self.selection.next_grouping();
                return KeyAction::Select;
            }
            KeyCode::Char('s') if self.selection.by.is_some() => {
                self.selection.sort = self.selection.next_sort();
                return KeyAction::Select;
            }
            KeyCode::Char('s') => self.order = self.order.next(),
            // `draw` clamps the scroll position.
            KeyCode::Up | KeyCode::Char('k') => self.top = self.top.saturating_sub(1),
            KeyCode::Down | KeyCode::Char('j') => self.top = self.top.saturating_add(1),
            KeyCode::PageUp => self.top = self.top.saturating_sub(self.page),
            KeyCode::PageDown => self.top = self.top.saturating_add(self.page),
            KeyCode::Home => (self.top, self.left) = (0, 0),
            KeyCode::End => self.top = usize::MAX,
            KeyCode::Left => self.left = self.left.saturating_sub(COLUMNS_AT_ONCE),
            KeyCode::Right => self.left = self.left.saturating_add(COLUMNS_AT_ONCE),
            _ => {}
        }
        KeyAction::Other
    }

    fn draw(&mut self, frame: &mut Frame<'_>, now: Instant) {
        let head = self.head(now, frame.area().width.into());
        let rows = [Constraint::Length(saturating_u16(head.len())), Constraint::Min(0), Constraint::Length(1)];
        let [top, middle, bottom] = Layout::vertical(rows).areas(frame.area());
        self.draw_lines(frame, top, &head, 0);
        if let Some(report) = &self.report {
            let load = self.activity.as_ref().and_then(|load| load.as_ref().ok());
            let body = match self.selection.by {
                Some(_) => load.map(view::load_table).unwrap_or_default(),
                None => view::body(report, load, self.order, middle.width.into()),
            };
            let length = |line: &Line| line.iter().map(|cell| cell.text.width()).sum::<usize>();
            let width = body.iter().map(length).max().unwrap_or(0);
            self.page = middle.height.into();
            self.top = self.top.min(body.len().saturating_sub(self.page));
            self.left = self.left.min(width.saturating_sub(middle.width.into()));
            self.draw_lines(frame, middle, body.get(self.top..).unwrap_or_default(), self.left);
        }
        self.draw_lines(frame, bottom, &[vec![Cell { text: self.describe_keys(), colour: Some(Colour::Dim) }]], 0);
    }

    fn describe_keys(&self) -> String {
        let next = self.selection.next_grouping();
        let view = next.map_or_else(|| "nodes".to_owned(), |by| format!("by {}", human::word(&by)));
        let order = match self.selection.by {
            Some(_) => human::word(&self.selection.next_sort()),
            None => human::word(&self.order.next()),
        };
        format!("q quit   b {view}   s sort by {order}   arrows scroll")
    }

    /// The headline and the total load, with a notice if the status is stale or missing.
    fn head(&self, now: Instant, width: usize) -> Vec<Line> {
        let mut head = Vec::new();
        head.extend(self.report.as_ref().map(|report| view::headline(report, self.throughput)));
        head.extend(self.activity.as_ref().map(view::load_line));
        let notice = match &self.failure {
            Some(reason) => format!("no answer for {}, trying again: {reason}", human::span(now.since(self.since))),
            None if head.is_empty() => "waiting for the supernodes".to_owned(),
            None => return head,
        };
        let notice = view::wrap(&notice, width).into_iter();
        head.extend(notice.map(|text| vec![Cell { text, colour: Some(Colour::Red) }]));
        head
    }

    /// Draws `lines`, starting at column `left`.
    fn draw_lines(&self, frame: &mut Frame<'_>, area: Rect, lines: &[Line], left: usize) {
        let span = |cell: &Cell| Span::styled(human::plain(&cell.text), self.style(cell.colour));
        let shown = lines.iter().take(area.height.into());
        let rows: Vec<Row<'_>> = shown.map(|line| line.iter().map(span).collect()).collect();
        frame.render_widget(Paragraph::new(rows).scroll((0, saturating_u16(left))), area);
    }

    fn style(&self, colour: Option<Colour>) -> Style {
        let colour = match colour {
            Some(Colour::Bold) => return Style::new().add_modifier(Modifier::BOLD),
            Some(Colour::Red) => Color::Red,
            Some(Colour::Green) => Color::Green,
            Some(Colour::Yellow) => Color::Yellow,
            Some(Colour::Dim) => Color::DarkGray,
            None => return Style::new(),
        };
        if self.has_colour { Style::new().fg(colour) } else { Style::new() }
    }
}

/// Converts a line or column count to the terminal's `u16`, saturating.
fn saturating_u16(count: usize) -> u16 {
    u16::try_from(count).unwrap_or(u16::MAX)
}

#[cfg(test)]
mod tests {
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    use super::*;
    use crate::fixture::installation;
    use client::activity::{ActivityRow, Grouping, Measure, Rates};
    use client::names::{Load, NodeState};
    use common::units::ByteCount;

    fn at(seconds: u64) -> Instant {
        Instant::new(Duration::from_secs(seconds))
    }

    /// Renders the screen at `now` on a terminal of this size.
    fn render(screen: &mut Screen, (width, height): (u16, u16), now: Instant) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| screen.draw(frame, now)).unwrap();
        let cells = terminal.backend().buffer().content();
        let lines = cells.chunks(width.into()).map(|line| line.iter().map(|cell| cell.symbol()).collect::<String>());
        lines.map(|line| line.trim_end().to_owned() + "\n").collect()
    }

    /// An installation with the load figures that administrators see.
    fn installation_with_load() -> Report {
        let mut installation = installation();
        let cluster = &mut installation.clusters[0];
        let load = |cpu_permille| Load {
            cpu_permille,
            memory_permille: 950,
            capacity: ByteCount::mib(100),
            used: ByteCount::mib(92),
            free: ByteCount::mib(8),
            in_flight: ByteCount::mib(3),
            requests_queued: 7,
        };
        cluster.load = load(200);
        for (node, cpu) in cluster.nodes.iter_mut().zip([100, 300, 200]) {
            node.load = load(cpu);
        }
        cluster.nodes[2].state = NodeState::Dead;
        cluster.under_replicated_chunks = 12;
        (cluster.repair.left, cluster.repair.rate) = (ByteCount::mib(60), ByteCount::mib(10));
        installation
    }

    fn without_activity(report: Report) -> Sample {
        Sample { report, activity: Err("an old supernode".to_owned()) }
    }

    fn press(screen: &mut Screen, code: KeyCode) -> KeyAction {
        screen.handle_key(Some(KeyEvent::new(code, KeyModifiers::NONE)))
    }

    #[test]
    fn small_terminal_shows_the_key_figures() {
        let mut screen = Screen::default();
        screen.update(Ok(without_activity(installation_with_load())), at(1)).unwrap();
        let mut more = installation_with_load();
        (more.size, more.files) = (ByteCount::mib(21), 13);
        screen.update(Ok(without_activity(more)), at(3)).unwrap();
        let text = render(&mut screen, (80, 24), at(3));
        let lines: Vec<String> =
            text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        for line in [
            "degraded 13 files, 21 MiB, 0 uploads in progress, 10 MiB/s and 5 files/s stored",
            "- node alpha-3 of cluster alpha is dead",
            "CLUSTER LEADER DISK FREE CPU MEM WRITING UPLOADS MISSING QUEUE",
            "supernodes supernode-1 0",
            "alpha alpha-2 92% 8 MiB 20% 95% 3 MiB 0 12 7",
            "NODE CLUSTER STATE ROLE DISK FREE CPU MEM WRITING FSYNC",
            "supernode-1 supernodes live leader",
            "alpha-2 alpha live leader 92% 8 MiB 30% 95% 3 MiB",
            "disk ok 11% 8 MiB 2.0 ms",
            "alpha-3 alpha dead voter 92% 8 MiB 20% 95% 3 MiB",
        ] {
            assert!(lines.iter().any(|shown| shown == line), "{line} in\n{text}");
        }
        assert!(lines.join(" ").contains("60 MiB to copy, 10 MiB/s, 6.0s left"), "{text}");
        let wide = render(&mut screen, (100, 24), at(3)).split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(wide.contains("30% 95% 3 MiB 7 disk ok 11% 8 MiB 2.0 ms /disks/1"), "{wide}");
        // Scrolls to the lines that did not fit.
        press(&mut screen, KeyCode::End);
        let end = render(&mut screen, (80, 10), at(3));
        assert!(end.contains("alpha-3 ") && !end.contains("CLUSTER"), "{end}");
        for size in [(1, 1), (10, 2), (20, 5), (300, 100)] {
            render(&mut screen, size, at(3));
        }
    }

    #[test]
    fn load_is_shown_above_the_nodes_or_in_their_place() {
        let rates = Rates { requests_per_second: 12.0, read_bytes_per_second: 3 << 20, written_bytes_per_second: 0 };
        let activity = Activity {
            total: rates,
            rows: vec![ActivityRow { name: "ada".to_owned(), rates, ..ActivityRow::default() }],
            unattributed: Rates { requests_per_second: 0.2, ..Rates::default() },
            uncounted_servers: vec!["node 3 does not answer".to_owned()],
            ..Activity::default()
        };
        let mut screen = Screen::default();
        screen.update(Ok(Sample { report: installation(), activity: Ok(activity) }), at(1)).unwrap();
        for shows_nodes in [true, false] {
            let text = render(&mut screen, (100, 40), at(1)).split_whitespace().collect::<Vec<_>>().join(" ");
            for part in ["12.0 requests/s, 3 MiB/s read", "ada 12.0 3 MiB/s", "(unattributed) 0.2", "is not counted"] {
                assert!(text.contains(part), "{part} in {text}");
            }
            assert!(text.contains("NODE") == shows_nodes && !text.contains("(others)"), "{text}");
            assert_eq!(press(&mut screen, KeyCode::Char('b')), KeyAction::Select);
        }
        assert_eq!(press(&mut screen, KeyCode::Char('s')), KeyAction::Select);
        let query = screen.selection.query();
        assert_eq!((query.by, query.sort), (Grouping::Client, Measure::Requests));
    }

    #[test]
    fn nodes_are_sorted_and_scrolled() {
        let mut screen = Screen::default();
        screen.update(Ok(without_activity(installation_with_load())), at(1)).unwrap();
        let first = |text: &str| {
            let nodes = ["alpha-1 ", "alpha-2 ", "alpha-3 "];
            let (_, below) = text.split_once("NODE").unwrap();
            nodes.into_iter().min_by_key(|name| below.find(name).unwrap_or(usize::MAX)).unwrap().trim_end().to_owned()
        };
        assert_eq!(first(&render(&mut screen, (100, 40), at(1))), "alpha-1");
        press(&mut screen, KeyCode::Char('s'));
        press(&mut screen, KeyCode::Char('s'));
        assert_eq!(first(&render(&mut screen, (100, 40), at(1))), "alpha-2", "by CPU");
        press(&mut screen, KeyCode::Down);
        press(&mut screen, KeyCode::Right);
        render(&mut screen, (100, 40), at(1));
        assert_eq!((screen.top, screen.left), (0, 0), "everything fits");
        press(&mut screen, KeyCode::PageDown);
        press(&mut screen, KeyCode::Right);
        render(&mut screen, (40, 10), at(1));
        assert!(screen.top > 0 && screen.left > 0);
        assert_eq!(press(&mut screen, KeyCode::Esc), KeyAction::Quit);
        let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert_eq!(screen.handle_key(Some(interrupt)), KeyAction::Interrupt);
    }

    #[test]
    fn screen_keeps_running_while_supernodes_are_unreachable() {
        let mut screen = Screen { since: at(0), ..Screen::default() };
        press(&mut screen, KeyCode::End);
        press(&mut screen, KeyCode::Down);
        assert!(render(&mut screen, (80, 24), at(1)).starts_with("waiting for the supernodes\n"));
        let silent = || Failure::of(ErrorCode::Unreachable, "no server answers");
        screen.update(Err(silent()), at(12)).unwrap();
        let text = render(&mut screen, (80, 24), at(12));
        assert!(text.starts_with("no answer for 12s, trying again: no server answers\n"), "{text}");
        screen.update(Ok(without_activity(installation())), at(13)).unwrap();
        screen.update(Err(silent()), at(25)).unwrap();
        let text = render(&mut screen, (80, 24), at(33));
        assert!(text.contains("healthy") && text.contains("no answer for 20s"), "{text}");
        // Only administrators see the load.
        assert!(text.contains("alpha-3 ") && !text.contains("CPU"), "{text}");
        screen.update(Ok(without_activity(installation())), at(34)).unwrap();
        assert!(!render(&mut screen, (80, 24), at(34)).contains("no answer"));
        assert!(screen.update(Err(Failure::of(ErrorCode::Denied, "no")), at(35)).is_err());
    }
}
