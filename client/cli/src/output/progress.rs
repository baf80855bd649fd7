//! The progress display: a bar on a terminal, a line every 10 s elsewhere, nothing with `-q`.

use std::time::Duration;

use common::task;
use common::time::Clock;
use common::units::ByteCount;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use crate::output::console::{Console, Shown};
use crate::output::human;

const BAR_PERIOD: Duration = Duration::from_millis(100);
const LINE_PERIOD: Duration = Duration::from_secs(10);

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
        match console.shown() {
            Shown::Nothing => Self { task: None, bar: None },
            Shown::Bar => {
                let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
                let task = task::spawn(draw(bar.clone(), clock.clone(), read));
                Self { task: Some(task), bar: Some(bar) }
            }
            Shown::Lines => {
                let task = task::spawn(print(console.clone(), clock.clone(), read));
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

const TEMPLATE: &str =
    "{msg} {percent:>3}% {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec} ETA {eta} {wide_bar}";
const TEMPLATE_UNKNOWN: &str = "{msg} {binary_bytes} {binary_bytes_per_sec} {spinner}";
const TEMPLATE_STILL: &str = "{msg} {spinner}";

async fn draw(bar: ProgressBar, clock: Clock, read: impl Fn() -> Reading) {
    let mut shown = None;
    loop {
        let reading = read();
        let template = match (reading.done, reading.total) {
            (None, _) => TEMPLATE_STILL,
            (Some(_), None) => TEMPLATE_UNKNOWN,
            (Some(_), Some(_)) => TEMPLATE,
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

async fn print(console: Console, clock: Clock, read: impl Fn() -> Reading) {
    let began = clock.now();
    loop {
        clock.sleep(LINE_PERIOD).await;
        let reading = read();
        let reading = Reading { name: console.name(&reading.name), ..reading };
        console.note(&line(&reading, clock.now().since(began)));
    }
}

/// Formats a progress line, for example `name 42% 42 MiB/100 MiB 10 MiB/s ETA 5s`.
fn line(reading: &Reading, elapsed: Duration) -> String {
    let name = reading.name.clone();
    let Some(moved) = reading.done else {
        return name;
    };
    let (done, rate) = (ByteCount::new(moved), human::rate(moved, elapsed));
    let Some(total) = reading.total else {
        return format!("{name} {done} {rate}");
    };
    let percent = if total == 0 { 100 } else { u128::from(moved) * 100 / u128::from(total) };
    let left = total.saturating_sub(moved) as f64;
    let eta = if moved == 0 { "-".to_owned() } else { human::span(elapsed.mul_f64(left / moved as f64)) };
    format!("{name} {percent}% {done}/{} {rate} ETA {eta}", ByteCount::new(total))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_line_shows_all_known_fields() {
        let elapsed = Duration::from_secs(10);
        let reading = Reading { name: "film.mov".to_owned(), done: Some(25 << 20), total: Some(100 << 20) };
        assert_eq!(line(&reading, elapsed), "film.mov 25% 25 MiB/100 MiB 2.5 MiB/s ETA 30s");
        let stream = Reading { total: None, ..reading };
        assert_eq!(line(&stream, elapsed), "film.mov 25 MiB 2.5 MiB/s");
        let still = Reading { name: "found 7 files".to_owned(), ..Reading::default() };
        assert_eq!(line(&still, elapsed), "found 7 files");
    }
}
