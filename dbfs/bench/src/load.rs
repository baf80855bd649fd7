//! Runs operations concurrently and times each.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use common::shutdown::Shutdown;
use common::time::Clock;
use futures::StreamExt;

use crate::processes::Processes;

/// How many operations run, how many of them at once, and for how long.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    pub operations: u64,
    pub at_once: usize,
    /// No new operation starts after this time, but at least one operation always runs. Running operations finish.
    pub lasting: Option<Duration>,
}

/// The results and cost of a load.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    pub elapsed: Duration,
    /// CPU time of the watched processes.
    pub cpu: Duration,
    /// The time of each operation, in no order.
    pub spans: Vec<Duration>,
    /// The sum of the operations' return values, for example the number of names listed.
    pub results: u64,
}

/// The clock, and the processes whose CPU time is measured.
#[derive(Clone, Copy, Debug)]
pub struct Watch<'a> {
    pub clock: &'a Clock,
    pub processes: &'a Processes,
}

impl Watch<'_> {
    /// Calls `operation` with 0, 1, 2 and so on. When an operation fails or `shutdown` fires, this function signals
    /// running operations to stop and waits for them. It does not drop them, because a dropped upload could still
    /// publish its file later. An error returned after `shutdown` may only mean that an operation was told to stop.
    pub async fn run<F, Fut, E>(&self, shutdown: &Shutdown, load: Load, operation: F) -> Result<Sample, E>
    where
        F: Fn(u64, Shutdown) -> Fut,
        Fut: Future<Output = Result<u64, E>>,
    {
        let (clock, operation, stop) = (self.clock, &operation, &shutdown.child());
        let (began, cpu) = (clock.now(), self.processes.cpu_time());
        let timed = (0..load.operations).take_while(|number| self.should_continue(load, began, *number)).map(
            |number| async move {
                let began = clock.now();
                let result = operation(number, stop.clone()).await?;
                Ok::<_, E>((clock.now().since(began), result))
            },
        );
        let timed = futures::stream::iter(timed).take_until(stop.triggered()).buffer_unordered(load.at_once.max(1));
        let mut timed = std::pin::pin!(timed);
        let (mut sample, mut failure) = (Sample::default(), None);
        while let Some(ended) = timed.next().await {
            match ended {
                Ok((span, result)) => sample.add(span, result),
                Err(error) => {
                    stop.trigger();
                    failure.get_or_insert(error);
                }
            }
        }
        sample.elapsed = clock.now().since(began);
        sample.cpu = self.processes.cpu_time().saturating_sub(cpu);
        failure.map_or(Ok(sample), Err)
    }

    /// Like [`Self::run`] for blocking operations, with one thread per concurrent operation.
    pub fn run_blocking<E: Send>(
        &self,
        shutdown: &Shutdown,
        load: Load,
        operation: impl Fn(u64) -> Result<u64, E> + Sync,
    ) -> Result<Sample, E> {
        let next = AtomicU64::new(0);
        let stop = shutdown.child();
        let (began, cpu) = (self.clock.now(), self.processes.cpu_time());
        let work = || {
            let mut sample = Sample::default();
            while !stop.is_triggered() {
                let number = next.fetch_add(1, Ordering::Relaxed);
                if number >= load.operations || !self.should_continue(load, began, number) {
                    break;
                }
                let began = self.clock.now();
                let result = operation(number).inspect_err(|_| stop.trigger())?;
                sample.add(self.clock.now().since(began), result);
            }
            Ok(sample)
        };
        let samples = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..load.at_once.max(1)).map(|_| scope.spawn(work)).collect();
            threads.into_iter().map(|thread| thread.join().expect("an operation panics")).collect::<Vec<_>>()
        });
        let mut all = Sample::default();
        for sample in samples {
            let sample = sample?;
            all.spans.extend(sample.spans);
            all.results += sample.results;
        }
        all.elapsed = self.clock.now().since(began);
        all.cpu = self.processes.cpu_time().saturating_sub(cpu);
        Ok(all)
    }

    fn should_continue(&self, load: Load, began: common::time::Instant, number: u64) -> bool {
        number == 0 || load.lasting.is_none_or(|lasting| self.clock.now().since(began) < lasting)
    }
}

impl Sample {
    fn add(&mut self, span: Duration, result: u64) {
        self.spans.push(span);
        self.results += result;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOAD: Load = Load { operations: 50, at_once: 4, lasting: None };

    #[tokio::test]
    async fn every_operation_runs_once() {
        let (clock, processes) = (Clock::real(), Processes::own());
        let watch = Watch { clock: &clock, processes: &processes };
        let sample = watch.run(&Shutdown::new(), LOAD, |number, _| async move { Ok::<_, ()>(number) }).await.unwrap();
        assert_eq!((sample.spans.len(), sample.results), (50, 49 * 50 / 2));
        let sample = watch.run_blocking(&Shutdown::new(), LOAD, Ok::<_, ()>).unwrap();
        assert_eq!((sample.spans.len(), sample.results), (50, 49 * 50 / 2));
    }

    #[tokio::test]
    async fn first_error_stops_all_workers() {
        let (clock, processes) = (Clock::real(), Processes::own());
        let watch = Watch { clock: &clock, processes: &processes };
        let endless = Load { operations: u64::MAX, ..LOAD };
        let fails = |number| if number == 9 { Err("the ninth") } else { Ok(1) };
        let outcome = watch.run(&Shutdown::new(), endless, |number, _| async move { fails(number) }).await;
        assert_eq!(outcome.unwrap_err(), "the ninth");
        assert_eq!(watch.run_blocking(&Shutdown::new(), endless, fails).unwrap_err(), "the ninth");
    }

    #[tokio::test]
    async fn timed_load_stops_after_its_duration() {
        let (clock, processes) = (Clock::real(), Processes::own());
        let watch = Watch { clock: &clock, processes: &processes };
        let load = Load { operations: u64::MAX, lasting: Some(Duration::from_millis(5)), ..LOAD };
        let sample = watch.run(&Shutdown::new(), load, |_, _| async { Ok::<_, ()>(1) }).await.unwrap();
        assert!(sample.elapsed >= Duration::from_millis(5) && !sample.spans.is_empty());
    }
}
