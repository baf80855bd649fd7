//! The progress display: a bar on a terminal, a line every 10 s elsewhere, nothing with `-q`.

use std::time::Duration;

use client::names::ScanProgress;
use common::task;
use common::time::Clock;
use common::units::ByteCount;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::sync::watch;

use crate::output::console::{Console, Shown};
use crate::output::human;

const BAR_PERIOD: Duration = Duration::from_millis(100);
const LINE_PERIOD: Duration = Duration::from_secs(10);
/// A scan that ends sooner shows no bar.
const SCAN_BAR_DELAY: Duration = Duration::from_millis(700);

/// The unit of the amounts in a [`Reading`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Unit {
    Bytes,
    /// The files of a scan.
    Files,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reading {
    pub name: String,
    /// The bytes transferred. `None` before the transfer starts; `name` then describes the progress.
    pub done: Option<u64>,
    /// The total number of bytes, if known.
    pub total: Option<u64>,
}

/// Displays the progress until this value is dropped.
#[derive(Debug)]
pub struct ProgressDisplay {
    task: Option<tokio::task::JoinHandle<()>>,
    bar: Option<ProgressBar>,
}

impl ProgressDisplay {
    /// Starts to display the progress that `read` returns. Call it within a tokio runtime.
    pub fn start(console: &Console, clock: &Clock, read: impl Fn() -> Reading + Send + 'static) -> Self {
        Self::start_in(Unit::Bytes, console, clock, read)
    }

    fn start_in(unit: Unit, console: &Console, clock: &Clock, read: impl Fn() -> Reading + Send + 'static) -> Self {
        match console.shown() {
            Shown::Nothing => Self { task: None, bar: None },
            Shown::Bar => {
                let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
                let task = task::spawn(draw(bar.clone(), clock.clone(), unit, read));
                Self { task: Some(task), bar: Some(bar) }
            }
            Shown::Lines => {
                let task = task::spawn(print(console.clone(), clock.clone(), unit, read));
                Self { task: Some(task), bar: None }
            }
        }
    }
}

impl Drop for ProgressDisplay {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// Displays the progress of a search or a sum until this value is dropped.
#[derive(Debug)]
pub(crate) struct ScanDisplay {
    progress: watch::Sender<ScanProgress>,
    _display: ProgressDisplay,
}

impl ScanDisplay {
    pub(crate) fn start(console: &Console, clock: &Clock, name: &'static str) -> Self {
        let (progress, latest) = watch::channel(ScanProgress::default());
        let read = move || {
            let ScanProgress { scanned_files, total_files, .. } = *latest.borrow();
            // Files that are added during the scan may take it beyond the estimate.
            let total = total_files.map(|total| total.max(scanned_files));
            Reading { name: name.to_owned(), done: (scanned_files > 0).then_some(scanned_files), total }
        };
        Self { progress, _display: ProgressDisplay::start_in(Unit::Files, console, clock, read) }
    }

    pub(crate) fn update(&self, progress: ScanProgress) {
        self.progress.send_replace(progress);
    }
}

const TEMPLATE: &str =
    "{msg} {percent:>3}% {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec} ETA {eta} {wide_bar}";
const TEMPLATE_UNKNOWN: &str = "{msg} {binary_bytes} {binary_bytes_per_sec} {spinner}";
const TEMPLATE_FILES: &str = "{msg} {percent:>3}% {human_pos}/{human_len} files {per_sec:0} ETA {eta} {wide_bar}";
const TEMPLATE_FILES_UNKNOWN: &str = "{msg} {human_pos} files {per_sec:0} {spinner}";
const TEMPLATE_STILL: &str = "{msg} {spinner}";

async fn draw(bar: ProgressBar, clock: Clock, unit: Unit, read: impl Fn() -> Reading) {
    if unit == Unit::Files {
        clock.sleep(SCAN_BAR_DELAY).await;
    }
    let mut shown = None;
    loop {
        let reading = read();
        let template = match (reading.done, reading.total, unit) {
            (None, ..) => TEMPLATE_STILL,
            (Some(_), None, Unit::Bytes) => TEMPLATE_UNKNOWN,
            (Some(_), Some(_), Unit::Bytes) => TEMPLATE,
            (Some(_), None, Unit::Files) => TEMPLATE_FILES_UNKNOWN,
            (Some(_), Some(_), Unit::Files) => TEMPLATE_FILES,
        };
        if shown != Some(template) {
            shown = Some(template);
            let style = ProgressStyle::with_template(template);
            bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        }
        if let Some(total) = reading.total {
            bar.set_length(total);
        }
        bar.set_message(human::plain(&reading.name));
        bar.set_position(reading.done.unwrap_or(0));
        clock.sleep(BAR_PERIOD).await;
    }
}

async fn print(console: Console, clock: Clock, unit: Unit, read: impl Fn() -> Reading) {
    let began = clock.now();
    loop {
        clock.sleep(LINE_PERIOD).await;
        let reading = read();
        let reading = Reading { name: console.name(&reading.name), ..reading };
        console.note(&line(&reading, unit, clock.now().since(began)));
    }
}

/// Formats a progress line, for example `name 42% 42 MiB/100 MiB 10 MiB/s ETA 5s`.
fn line(reading: &Reading, unit: Unit, elapsed: Duration) -> String {
    let name = reading.name.clone();
    let Some(moved) = reading.done else {
        return name;
    };
    let amount = |number: u64| match unit {
        Unit::Bytes => ByteCount::new(number).to_string(),
        Unit::Files => number.to_string(),
    };
    let rate = match unit {
        Unit::Bytes => human::rate(moved, elapsed),
        Unit::Files => format!("{:.0} files/s", moved as f64 / elapsed.as_secs_f64()),
    };
    let done = amount(moved);
    let Some(total) = reading.total else {
        return format!("{name} {done} {rate}");
    };
    let percent = if total == 0 { 100 } else { u128::from(moved) * 100 / u128::from(total) };
    let left = total.saturating_sub(moved) as f64;
    let eta = if moved == 0 { "-".to_owned() } else { human::span(elapsed.mul_f64(left / moved as f64)) };
    format!("{name} {percent}% {done}/{} {rate} ETA {eta}", amount(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_line_shows_all_known_fields() {
        let elapsed = Duration::from_secs(10);
        let reading = Reading { name: "film.mov".to_owned(), done: Some(25 << 20), total: Some(100 << 20) };
        assert_eq!(line(&reading, Unit::Bytes, elapsed), "film.mov 25% 25 MiB/100 MiB 2.5 MiB/s ETA 30s");
        let stream = Reading { total: None, ..reading };
        assert_eq!(line(&stream, Unit::Bytes, elapsed), "film.mov 25 MiB 2.5 MiB/s");
        let still = Reading { name: "found 7 files".to_owned(), ..Reading::default() };
        assert_eq!(line(&still, Unit::Bytes, elapsed), "found 7 files");
        let scan = Reading { name: "summing".to_owned(), done: Some(2000), total: Some(8000) };
        assert_eq!(line(&scan, Unit::Files, elapsed), "summing 25% 2000/8000 200 files/s ETA 30s");
    }
}
