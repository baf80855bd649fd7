//! Describes a change of settings for the audit log. As in all audit records, the strings are replicated state.

use proto::buckets::v1::BucketConfig;

use crate::model::buckets::catalog::{self, Setting};

/// The `detail` of one record for each group of settings that `config` contains.
pub(crate) fn details(config: &BucketConfig) -> Vec<String> {
    let describe = |record: Vec<Setting>| {
        let texts = record.into_iter().map(|setting| setting.audit_text).filter(|text| !text.is_empty());
        texts.collect::<Vec<_>>().join(" ")
    };
    catalog::records(config).into_iter().map(describe).filter(|detail| !detail.is_empty()).collect()
}
