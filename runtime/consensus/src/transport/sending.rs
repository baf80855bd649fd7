//! Sends the parts of a snapshot. A transfer may take any time, and fails only if the receiver is silent.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::encryption::Cipher;
use common::time::Clock;
use proto::raft::v1 as pb;
use tokio::sync::mpsc;

use crate::blocking::blocking;
use crate::transport::SNAPSHOT_PART_BYTES;
use crate::transport::peers::Peers;
use crate::vfs::layout::PAGES;

pub(super) struct PartSender {
    /// The queue of the request stream.
    pub(super) parts: mpsc::Sender<pb::SnapshotPart>,
    pub(super) clock: Clock,
    pub(super) silence_max: Duration,
}

impl PartSender {
    /// Sends `header`, then `range` of the decrypted file, and ends the stream. Stops early if the stream is dropped.
    pub(super) async fn send_all(
        self,
        header: pb::SnapshotHeader,
        file: File,
        cipher: &Cipher,
        range: Range<u64>,
    ) -> io::Result<()> {
        if !self.send(pb::snapshot_part::Part::Header(header)).await? {
            return Ok(());
        }
        let file = Arc::new(file);
        for offset in range.clone().step_by(SNAPSHOT_PART_BYTES) {
            let length = (range.end - offset).min(SNAPSHOT_PART_BYTES as u64) as usize;
            let file = Arc::clone(&file);
            let cipher = cipher.clone();
            let bytes = blocking(move || cipher.read_at(PAGES, &file, offset, length)).await?;
            if !self.send(pb::snapshot_part::Part::Bytes(bytes.into())).await? {
                break;
            }
        }
        Ok(())
    }

    /// Returns whether the stream is still open.
    async fn send(&self, part: pb::snapshot_part::Part) -> io::Result<bool> {
        let sending = self.parts.send(pb::SnapshotPart { part: Some(part) });
        match self.clock.timeout(self.silence_max, sending).await {
            Some(sent) => Ok(sent.is_ok()),
            None => Err(io::Error::new(io::ErrorKind::TimedOut, "the member has stopped reading the snapshot")),
        }
    }
}

/// Returns once member `node` does not answer within `silence_max`. After the last part, a member verifies and installs
/// the whole snapshot, and sends nothing meanwhile.
pub(super) async fn wait_until_silent(peers: &Peers, node: u64, clock: &Clock, silence_max: Duration) {
    loop {
        clock.sleep(silence_max).await;
        if clock.timeout(silence_max, peers.describe(node)).await.flatten().is_none() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use common::time::ManualTime;
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn slow_receiver_gets_every_part_and_a_silent_one_times_out() {
        let time = ManualTime::default();
        let silence_max = Duration::from_secs(60);
        let (parts, mut receiver) = mpsc::channel(1);
        let sender = PartSender { parts, clock: time.clock(), silence_max };
        let part = || pb::snapshot_part::Part::Bytes(vec![7_u8].into());
        assert!(sender.send(part()).await.unwrap());
        for _ in 0..20 {
            let mut sending = pin!(sender.send(part()));
            assert!(sending.as_mut().now_or_never().is_none());
            time.advance(silence_max * 3 / 4);
            assert!(sending.as_mut().now_or_never().is_none());
            receiver.try_recv().unwrap();
            assert!(sending.await.unwrap());
        }
        let mut sending = pin!(sender.send(part()));
        assert!(sending.as_mut().now_or_never().is_none());
        time.advance(silence_max);
        assert_eq!(sending.await.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
