//! The two objects that tell copies of an installation which of them may change a tier. Each Raft group has its own.
//!
//! ```text
//! owners/GROUP/owner   NAMES CLUSTER   the timelines of the last takeover; absent if there was none
//! owners/GROUP/alive   MILLIS NONCE    rewritten by the owner at least once in MILLIS, while it runs
//! ```
//!
//! Invariant (P7): a group reads `owner` before it deletes an object or gives up a replica. Only a takeover writes
//! `owner`. With a single object, a refresh that was in flight could undo a takeover.

use std::time::Duration;

use common::ids::ClusterId;
use proto::tier::v1::Owner;

use crate::Error;
use crate::bucket::Bucket;

pub const DIRECTORY: &str = "owners";
const OBJECT_BYTES_MAX: usize = 64;
/// The time for an election and a slow request, which an owner may need beyond two periods.
const REFRESH_MARGIN: Duration = Duration::from_secs(5);

/// The state of a group that has lost its tier, with the remedy.
pub const TAKEN_OVER: &str = "another installation has taken over the tier, so this one only reads it; if that was \
                              a mistake, stop the other installation and run `dbfs tier take-over`";

/// One write of the object `alive`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Refresh {
    /// The owner has stopped if the object stays unchanged for this long.
    pub silence_max: Duration,
    nonce: u64,
}

/// The objects of one group.
#[derive(Clone, Copy)]
pub struct OwnerObjects<'a> {
    pub bucket: &'a Bucket,
    /// The id of a cluster, or of the supernodes' group.
    pub group: ClusterId,
}

impl OwnerObjects<'_> {
    /// Whether `owner` still owns the tier. An unreadable object may name another owner.
    pub async fn is_owned_by(&self, owner: Owner) -> Result<bool, Error> {
        match self.read(&self.name("owner")).await {
            Ok(timelines) => Ok(timelines == [owner.names_timeline, owner.cluster_timeline]),
            Err(Error::Missing(_)) => Ok(true),
            Err(Error::Damaged(_) | Error::Archived(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    pub async fn take_over(&self, owner: Owner) -> Result<(), Error> {
        self.write(&self.name("owner"), [owner.names_timeline, owner.cluster_timeline]).await
    }

    /// Shows that the owner runs. The caller repeats this every `period`, with a random `nonce`.
    pub async fn refresh(&self, period: Duration, nonce: u64) -> Result<(), Error> {
        let silence_max = period.saturating_mul(2).saturating_add(REFRESH_MARGIN);
        let name = self.refresh_name();
        self.write(&name, [u64::try_from(silence_max.as_millis()).unwrap_or(u64::MAX), nonce]).await?;
        if self.bucket.has_seen_versions() {
            // The deletion of chunks already warns if the bucket keeps versions.
            let _ = Box::pin(self.bucket.delete_replaced_versions(&name)).await;
        }
        Ok(())
    }

    /// `None` if no owner has left a readable refresh.
    pub async fn last_refresh(&self) -> Result<Option<Refresh>, Error> {
        match self.read(&self.refresh_name()).await {
            Ok([millis, nonce]) => Ok(Some(Refresh { silence_max: Duration::from_millis(millis), nonce })),
            Err(Error::Missing(_) | Error::Damaged(_) | Error::Archived(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub fn refresh_name(&self) -> String {
        self.name("alive")
    }

    fn name(&self, object: &str) -> String {
        format!("{DIRECTORY}/{}/{object}", hex::encode(self.group.bytes()))
    }

    async fn read(&self, name: &str) -> Result<[u64; 2], Error> {
        let mut body = Box::pin(self.bucket.get(name, None)).await?;
        let bytes = body.read_up_to(OBJECT_BYTES_MAX).await?;
        decode(&bytes).ok_or_else(|| body.damaged_error())
    }

    async fn write(&self, name: &str, [first, second]: [u64; 2]) -> Result<(), Error> {
        self.bucket.put(name, vec![format!("{first} {second}\n").into()]).await
    }
}

fn decode(bytes: &[u8]) -> Option<[u64; 2]> {
    let (first, second) = str::from_utf8(bytes).ok()?.strip_suffix('\n')?.split_once(' ')?;
    Some([first.parse().ok()?, second.parse().ok()?])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::FakeS3;

    const GROUP: ClusterId = ClusterId::new([7; 16]);
    const PERIOD: Duration = Duration::from_secs(10);

    #[tokio::test]
    async fn last_takeover_wins_over_later_timelines_and_refreshes() {
        let bucket = FakeS3::start().await.bucket();
        let objects = OwnerObjects { bucket: &bucket, group: GROUP };
        let original = Owner::default();
        let trial = Owner { names_timeline: 5, cluster_timeline: 6 };
        assert!(objects.is_owned_by(original).await.unwrap());
        for (winner, loser) in [(trial, original), (original, trial)] {
            objects.take_over(winner).await.unwrap();
            objects.refresh(PERIOD, 1).await.unwrap();
            assert!(objects.is_owned_by(winner).await.unwrap());
            assert!(!objects.is_owned_by(loser).await.unwrap());
        }
        bucket.put(&objects.name("owner"), vec!["0 0".into()]).await.unwrap();
        assert!(!objects.is_owned_by(original).await.unwrap(), "a truncated object names no owner");
    }

    #[tokio::test]
    async fn refreshes_differ_and_leave_one_version() {
        let server = FakeS3::start().await;
        server.state().is_versioned = true;
        let bucket = server.bucket();
        let objects = OwnerObjects { bucket: &bucket, group: GROUP };
        let mut previous = objects.last_refresh().await.unwrap();
        assert_eq!(previous, None);
        for nonce in 1..=3 {
            objects.refresh(PERIOD, nonce).await.unwrap();
            let found = objects.last_refresh().await.unwrap();
            assert!(found != previous && found.unwrap().silence_max > 2 * PERIOD);
            previous = found;
        }
        assert_eq!(server.stored_versions(), 1);
    }
}
