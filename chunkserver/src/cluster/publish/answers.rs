//! Merges the answers of the names group, so that a series of uploads shares one commit of their outcomes.

use std::time::Duration;

use common::ids::VersionId;
use common::time::Clock;
use proto::registry::v1::PublishOutcome;
use tokio::sync::mpsc;

/// A pause of this length ends a series.
const PAUSE_MAX: Duration = Duration::from_millis(40);
/// The longest delay of a commit. A client that repeats its seal may wait this long for the outcome.
const DELAY_MAX: Duration = Duration::from_millis(250);
/// A series also ends once it has this many versions.
const VERSIONS_MAX: usize = 1000;

/// The answer to one request, or to several.
#[derive(Default)]
pub(super) struct PublishResult {
    pub(super) outcomes: Vec<PublishOutcome>,
    /// Versions whose outcomes the request reported to the names group as committed in this cluster.
    pub(super) acknowledged: Vec<VersionId>,
}

/// Returns the next series of `answers` as one, or `None` once the channel is closed.
pub(super) async fn gather(clock: &Clock, answers: &mut mpsc::Receiver<PublishResult>) -> Option<PublishResult> {
    let mut all = answers.recv().await?;
    let series = async {
        while all.outcomes.len().max(all.acknowledged.len()) < VERSIONS_MAX
            && let Some(Some(next)) = clock.timeout(PAUSE_MAX, answers.recv()).await
        {
            all.outcomes.extend(next.outcomes);
            all.acknowledged.extend(next.acknowledged);
        }
    };
    clock.timeout(DELAY_MAX, series).await;
    Some(all)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use common::time::ManualTime;
    use futures::FutureExt;

    use super::*;

    /// The size of the first commit, if an answer arrives every `period`.
    fn first_series(period: Duration) -> usize {
        let time = ManualTime::default();
        let clock = time.clock();
        let (sender, mut answers) = mpsc::channel(1);
        let mut gathering = pin!(gather(&clock, &mut answers));
        loop {
            let answer = PublishResult { outcomes: vec![PublishOutcome::default()], acknowledged: Vec::new() };
            sender.try_send(answer).unwrap();
            for pause in [Duration::ZERO, period] {
                time.advance(pause);
                if let Some(series) = gathering.as_mut().now_or_never() {
                    return series.unwrap().outcomes.len();
                }
            }
        }
    }

    #[test]
    fn series_ends_at_a_pause_at_its_deadline_or_when_full() {
        assert_eq!(first_series(PAUSE_MAX), 1);
        assert_eq!(first_series(DELAY_MAX / 10), 10);
        assert_eq!(first_series(Duration::ZERO), VERSIONS_MAX);
    }
}
