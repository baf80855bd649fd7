//! Resumes an interrupted upload from its key and the receipts of its acknowledged chunks.

use std::collections::BTreeMap;

use common::ids::{ClusterId, UploadId};
use common::path::RemotePath;
use proto::bulk::receipt::Receipt;
use proto::objects::Purpose;

use super::checkpoint::{Checkpoint, FORMAT, ResumeState, decode, encode};
use super::options::UploadOptions;
use super::session::OpenedUpload;
use super::source::stamp::SourceStamp;
use crate::error::Error;

impl Checkpoint {
    /// Stores the state of a newly opened upload, with the `known` receipts of an earlier run.
    pub(super) fn begin(
        &self,
        session: &OpenedUpload,
        options: &UploadOptions,
        source: Option<SourceStamp>,
        known: &BTreeMap<u32, Receipt>,
    ) {
        // The state has no purpose. Only that of an update may differ in a retry.
        if !matches!(options.purpose.as_deref(), None | Some(Purpose::Update(_))) {
            return;
        }
        let receipts = known.iter().map(|(index, receipt)| (*index, encode(receipt))).collect();
        self.set(ResumeState {
            format: FORMAT,
            key: session.key,
            path: session.path.to_string(),
            condition: options.condition,
            metadata: options.metadata.clone(),
            cluster: session.cluster_name.clone(),
            upload: session.upload,
            cluster_id: session.cluster_id,
            source,
            chunk_bytes: session.chunk_bytes,
            receipts,
        });
    }
}

impl ResumeState {
    /// Returns the path, the earlier state of the upload, and `options` updated with the upload's original key,
    /// condition and metadata.
    pub(crate) fn restore(&self, options: UploadOptions) -> Result<(RemotePath, ResumedUpload, UploadOptions), Error> {
        let damaged = |what: &str| Error::NotResumable(format!("its saved state {what}"));
        if self.format != FORMAT {
            return Err(damaged("has a format that this build does not know"));
        }
        let path = self.path.parse().map_err(|_| damaged("has an invalid path"))?;
        let receipts = self.receipts.iter().map(|(index, text)| {
            let receipt = decode(text).filter(|receipt| receipt.statement.index == *index);
            receipt.map(|receipt| (*index, receipt))
        });
        let receipts = receipts.collect::<Option<_>>().ok_or_else(|| damaged("is damaged"))?;
        let resumed = ResumedUpload {
            upload: self.upload,
            cluster: self.cluster_id,
            chunk_bytes: self.chunk_bytes,
            source: self.source,
            receipts,
        };
        let options = UploadOptions {
            condition: self.condition,
            metadata: self.metadata.clone(),
            purpose: None,
            key: Some(self.key),
            ..options
        };
        Ok((path, resumed, options))
    }
}

/// The properties and receipts of an upload that is being resumed.
#[derive(Clone, Debug)]
pub(crate) struct ResumedUpload {
    upload: UploadId,
    cluster: ClusterId,
    pub(super) chunk_bytes: u64,
    source: Option<SourceStamp>,
    receipts: BTreeMap<u32, Receipt>,
}

impl ResumedUpload {
    /// Fails if the source is not the file that the upload began with. Sources other than files are compared by
    /// content.
    pub(super) fn check_source(&self, now: Option<SourceStamp>) -> Result<(), Error> {
        match self.source {
            Some(then) if now.is_some() && now != Some(then) => {
                Err(Error::NotResumable("the local file was replaced or modified after the upload began".to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Returns the saved receipts if they belong to `session`. The session can differ from the saved one: if the upload
    /// is resumed at another installation, that installation may treat the key as new and open a new session.
    pub(super) fn receipts_for(&self, session: &OpenedUpload) -> BTreeMap<u32, Receipt> {
        let same = self.upload == session.upload
            && self.cluster == session.cluster_id
            && self.chunk_bytes == session.chunk_bytes;
        if same { self.receipts.clone() } else { BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::super::condition::Condition;
    use super::super::key::UploadKey;
    use super::*;
    use common::ids::{AttemptId, ClusterUploadSeq, Digest, IdempotencyKey, VersionId};
    use common::time::ClusterTime;
    use proto::bulk::receipt::Statement;

    fn stamp(size: u64) -> SourceStamp {
        SourceStamp { size, modified: (1, 2), inode: 3, device: 4 }
    }

    fn state() -> ResumeState {
        let receipt = Receipt {
            statement: Statement {
                upload: ClusterUploadSeq::new(1),
                version: VersionId::new(2),
                index: 3,
                attempt: AttemptId::default(),
                length: 5,
                digest: Digest::new([0xf7; 32]),
            },
            copies: Vec::new(),
        };
        ResumeState {
            format: FORMAT,
            key: UploadKey { key: IdempotencyKey::new([7; 16]), born: ClusterTime::from_millis(9) },
            path: "/me/f".to_owned(),
            condition: Condition::Version(VersionId::new(4)),
            metadata: BTreeMap::new(),
            cluster: "alpha".to_owned(),
            upload: UploadId::new(2),
            cluster_id: ClusterId::new([5; 16]),
            source: Some(stamp(9)),
            chunk_bytes: 1 << 20,
            receipts: BTreeMap::from([(3, encode(&receipt))]),
        }
    }

    #[test]
    fn resume_state_round_trips_through_json() {
        let text = serde_json::to_string(&state()).unwrap();
        let read: ResumeState = serde_json::from_str(&text).unwrap();
        assert_eq!(read, state());
        let (path, resumed, options) = read.restore(UploadOptions::default()).unwrap();
        assert_eq!(path.as_str(), "/me/f");
        assert_eq!(resumed.receipts[&3].statement.digest, Digest::new([0xf7; 32]));
        assert_eq!(options.condition, Condition::Version(VersionId::new(4)));
    }

    #[test]
    fn resume_state_is_refused_for_a_changed_source() {
        let (_, resumed, _) = state().restore(UploadOptions::default()).unwrap();
        resumed.check_source(Some(stamp(9))).unwrap();
        resumed.check_source(None).unwrap();
        let others = [
            stamp(8),
            SourceStamp { modified: (1, 3), ..stamp(9) },
            SourceStamp { inode: 7, ..stamp(9) },
            SourceStamp { device: 7, ..stamp(9) },
        ];
        for other in others {
            assert!(matches!(resumed.check_source(Some(other)), Err(Error::NotResumable(_))));
        }
    }

    #[test]
    fn damaged_states_are_refused() {
        let mut damaged = [state(), state(), state()];
        damaged[0].format = 1;
        damaged[1].path = "me".to_owned();
        damaged[2].receipts.insert(4, "zz".to_owned());
        for state in damaged {
            let result = state.restore(UploadOptions::default());
            assert!(matches!(result, Err(Error::NotResumable(_))));
        }
    }
}
