//! A server's background loops. Each has a name, a period, a trigger, and a step function that reports its outcome.
//!
//! Invariants: a failed step is retried with exponential backoff up to the loop's period, so that a short outage causes
//! little delay and a long outage causes little load. Steps are idempotent: the next step, or the next leader,
//! continues the work of a failed step.
//!
//! Most loops are started by one call to [`Loops::start`] in their folder's `mod.rs`. A loop that keeps state between
//! its steps, or waits for more than one trigger, calls [`PeriodicLoop::pause`] itself.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use common::error::Kind;
use common::random::Random;
use common::retry::{Backoff, Schedule};
use common::task;
use common::time::Clock;
use proto::error::{ErrorCode, RpcError};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::metrics::LoopMetrics;

/// How long a loop waits after a step returned [`Step::NotYet`].
const NOT_YET_PAUSE: Duration = Duration::from_millis(100);
/// Longest wait after a first failure.
const FAILURE_PAUSE_FIRST: Duration = Duration::from_millis(100);
/// Longest wait after repeated failures. A loop with a longer period waits up to that period instead.
const FAILURE_PAUSE_LONGEST: Duration = Duration::from_secs(1);

const FAILED: &str = "a background loop failed; retrying";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    /// More work is due: the next step follows at once.
    More,
    /// Nothing is due before the period has passed or the trigger fires.
    Idle,
    /// The step cannot run yet: this member is not the leader, or a dependency is not ready.
    NotYet,
    /// The loop has no more work, permanently.
    Done,
}

/// One loop: counts and logs its steps, and waits between them.
#[derive(Debug)]
pub struct PeriodicLoop {
    name: &'static str,
    period: Duration,
    trigger: Arc<Notify>,
    waits_first: bool,
    clock: Clock,
    random: Random,
    metrics: LoopMetrics,
    backoff: Backoff,
    failure: Failure,
}

/// The worst failure since the last step that succeeded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Failure {
    None,
    /// A transient failure.
    Passing,
    /// An operator has to act.
    Lasting,
}

impl PeriodicLoop {
    /// Creates a loop that runs its first step immediately.
    pub fn new(name: &'static str, period: Duration, clock: Clock, random: Random, metrics: LoopMetrics) -> Self {
        let failures = Schedule {
            first: FAILURE_PAUSE_FIRST.min(period),
            longest: FAILURE_PAUSE_LONGEST.max(period),
            tries_max: u32::MAX,
        };
        Self {
            name,
            period,
            trigger: Arc::default(),
            waits_first: false,
            clock,
            random,
            metrics,
            backoff: failures.start(),
            failure: Failure::None,
        }
    }

    /// Wakes the loop early when `trigger` is notified.
    #[must_use]
    pub fn or_on_notify(self, trigger: &Arc<Notify>) -> Self {
        Self { trigger: Arc::clone(trigger), ..self }
    }

    /// Waits for one period before the first step.
    #[must_use]
    pub fn wait_first(self) -> Self {
        Self { waits_first: true, ..self }
    }

    /// Changes the wait after an idle step.
    pub fn set_period(&mut self, period: Duration) {
        self.period = period;
    }

    pub async fn run<F>(mut self, mut step: impl FnMut() -> F)
    where
        F: Future<Output = Result<Step, RpcError>>,
    {
        let trigger = Arc::clone(&self.trigger);
        if self.waits_first {
            self.clock.sleep(self.period).await;
        }
        loop {
            let outcome = step().await;
            self.pause(outcome, trigger.notified()).await;
        }
    }

    /// Records `outcome` and waits until the next step is due. `trigger` ends the wait early, even after a failure,
    /// because the cause of the failure may be gone.
    pub async fn pause(&mut self, outcome: Result<Step, RpcError>, trigger: impl Future<Output = ()>) {
        let wait = match self.record(outcome) {
            Ok(Step::More) => return,
            Ok(Step::Idle) => self.clock.until_tick(self.period),
            Ok(Step::NotYet) => self.clock.until_tick(NOT_YET_PAUSE),
            Ok(Step::Done) => pending().await,
            Err(error) => self.backoff.next(&self.random, error.retry_after).unwrap_or(self.period),
        };
        if self.clock.timeout(wait, trigger).await.is_some() {
            self.backoff.reset();
        }
    }

    /// Counts a step. Logs when the loop starts failing, when the failure gets worse, and when the loop recovers. A
    /// refusal below the floor is no failure, because every new group passes through that state.
    fn record(&mut self, outcome: Result<Step, RpcError>) -> Result<Step, RpcError> {
        if outcome == Ok(Step::NotYet) || outcome.as_ref().is_err_and(|error| error.code == ErrorCode::BelowFloor) {
            return Ok(Step::NotYet);
        }
        let (name, before) = (self.name, self.failure);
        self.metrics.record_step(name, outcome.as_ref().err().map(|error| error.kind), self.clock.wall());
        let Err(error) = &outcome else {
            self.backoff.reset();
            self.failure = Failure::None;
            if before != Failure::None {
                tracing::info!(name, "a background loop has recovered");
            }
            return outcome;
        };
        let failure = match error.kind {
            // Not a failure: the leader's loops stop when it loses leadership.
            Kind::NotLeader => Failure::None,
            kind if kind.is_passing() => Failure::Passing,
            _ => Failure::Lasting,
        };
        match failure {
            _ if failure <= before => tracing::debug!(name, %error, "{FAILED}"),
            Failure::Lasting => tracing::error!(name, %error, hint = error.hint, "{FAILED}"),
            _ => tracing::warn!(name, %error, "{FAILED}"),
        }
        self.failure = failure.max(before);
        outcome
    }
}

/// A set of concurrent loops. Each step receives a clone of the shared context. Dropping the set stops the loops.
#[derive(Debug)]
pub struct Loops<T> {
    context: T,
    tasks: JoinSet<()>,
}

impl<T: Clone + Send + 'static> Loops<T> {
    /// An empty set of loops whose steps will receive `context`.
    pub fn new(context: T) -> Self {
        Self { context, tasks: JoinSet::new() }
    }

    pub fn start<F>(&mut self, pace: PeriodicLoop, mut step: impl FnMut(T) -> F + Send + 'static)
    where
        F: Future<Output = Result<Step, RpcError>> + Send + 'static,
    {
        let context = self.context.clone();
        self.tasks.spawn(task::boxed(pace.run(move || step(context.clone()))));
    }

    /// Starts a loop that has its own control flow.
    pub fn start_own<F>(&mut self, run: impl FnOnce(T) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.tasks.spawn(task::boxed(run(self.context.clone())));
    }

    /// Returns when one of the loops has panicked.
    pub async fn panicked(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            if let Err(error) = ended {
                tracing::error!(%error, "a background loop panicked");
                return;
            }
        }
        pending().await
    }
}

#[cfg(test)]
mod tests {
    use common::time::{Instant, ManualTime};
    use prometheus::Registry;
    use tokio::sync::mpsc;

    use super::*;
    use crate::metrics::MetricTable;

    const PERIOD: Duration = Duration::from_secs(4);

    fn test_loop(registry: &Registry, clock: Clock) -> PeriodicLoop {
        let metrics = LoopMetrics::create(&[]).unwrap();
        metrics.register(registry).unwrap();
        PeriodicLoop::new("test", PERIOD, clock, Random::seeded(1), metrics)
    }

    fn busy() -> RpcError {
        RpcError::new(Kind::Busy, "E_BUSY", "busy")
    }

    #[test]
    fn transient_failure_does_not_mask_a_persistent_one() {
        let mut one = test_loop(&Registry::new(), Clock::real());
        let full = || RpcError::new(Kind::Full, "E_NO_SPACE", "full");
        for (outcome, expected) in [
            (Err(RpcError::not_leader(None)), Failure::None),
            (Err(busy()), Failure::Passing),
            (Ok(Step::NotYet), Failure::Passing),
            (Err(full()), Failure::Lasting),
            (Err(busy()), Failure::Lasting),
            (Ok(Step::Idle), Failure::None),
            (Err(RpcError::new(Kind::Retry, ErrorCode::BelowFloor, "below the floor")), Failure::None),
            (Err(RpcError::new(Kind::Retry, ErrorCode::Starting, "no key yet")), Failure::Passing),
        ] {
            let _ = one.record(outcome);
            assert_eq!(one.failure, expected);
        }
    }

    /// Runs a loop whose steps return `outcomes`. Returns the time of each step.
    fn spawn_loop(
        time: &ManualTime,
        registry: &Registry,
        trigger: &Arc<Notify>,
        outcomes: Vec<Result<Step, RpcError>>,
    ) -> mpsc::Receiver<Instant> {
        let (ran, steps) = mpsc::channel(outcomes.len());
        let (clock, mut outcomes) = (time.clock(), outcomes.into_iter());
        let pace = test_loop(registry, time.clock()).or_on_notify(trigger);
        task::spawn(pace.run(move || {
            ran.try_send(clock.now()).unwrap();
            std::future::ready(outcomes.next().unwrap_or(Ok(Step::Done)))
        }));
        steps
    }

    /// Advances the clock until the next step runs, and returns how long the loop waited for it.
    async fn wait_for_step(time: &ManualTime, steps: &mut mpsc::Receiver<Instant>) -> Duration {
        let begun = time.clock().now();
        loop {
            for _ in 0..10 {
                tokio::task::yield_now().await;
            }
            if let Ok(at) = steps.try_recv() {
                return at.since(begun);
            }
            time.advance(Duration::from_millis(1));
        }
    }

    #[tokio::test]
    async fn loop_runs_on_pending_work_a_trigger_or_its_period() {
        let (time, registry, trigger) = (ManualTime::default(), Registry::new(), Arc::default());
        let outcomes = [Step::More, Step::Idle, Step::Idle, Step::NotYet, Step::Done];
        let mut steps = spawn_loop(&time, &registry, &trigger, outcomes.map(Ok).to_vec());
        assert_eq!(wait_for_step(&time, &mut steps).await, Duration::ZERO);
        assert_eq!(wait_for_step(&time, &mut steps).await, Duration::ZERO);
        trigger.notify_one();
        assert_eq!(wait_for_step(&time, &mut steps).await, Duration::ZERO);
        assert_eq!(wait_for_step(&time, &mut steps).await, PERIOD);
        assert_eq!(wait_for_step(&time, &mut steps).await, NOT_YET_PAUSE);
        trigger.notify_one();
        time.advance(PERIOD * 9);
        for _ in 0..10 {
            tokio::task::yield_now().await;
        }
        assert!(steps.try_recv().is_err(), "the work is done");
        let text = prometheus::TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
        assert!(text.contains("dbfs_loop_steps_total{loop=\"test\",outcome=\"ok\"} 4"), "{text}");
    }

    #[tokio::test]
    async fn failed_steps_are_retried_with_exponential_backoff() {
        let (time, registry, trigger) = (ManualTime::default(), Registry::new(), Arc::default());
        let failures = |count| std::iter::repeat_n(Err(busy()), count);
        let outcomes = failures(8).chain([Ok(Step::More)]).chain(failures(3)).collect();
        let mut steps = spawn_loop(&time, &registry, &trigger, outcomes);
        wait_for_step(&time, &mut steps).await;
        let mut is_within = async |longest_millis| {
            let waited = wait_for_step(&time, &mut steps).await;
            let longest = Duration::from_millis(longest_millis);
            assert!(waited >= longest / 2 && waited <= longest, "{waited:?} for {longest:?}");
        };
        for longest_millis in [100, 200, 400, 800, 1_600, 3_200, 4_000, 4_000, 0] {
            is_within(longest_millis).await;
        }
        // A success resets the backoff, and so does a trigger.
        is_within(100).await;
        trigger.notify_one();
        is_within(0).await;
        is_within(100).await;
    }
}
