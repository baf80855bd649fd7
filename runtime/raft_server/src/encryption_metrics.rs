//! The metric that shows whether a server encrypts its data.

use common::encryption::KeyId;
use prometheus::Registry;
use server::metrics::{MetricTable, ReadGauge};

server::metrics! {
    /// Encryption at rest
    pub struct EncryptionMetrics {
        /// 1 if the server encrypts its data, otherwise 0. `key` is the id of the current master key, or `none`.
        encrypted: ReadGauge = "dbfs_encrypted" ["key"],
    }
}

pub(crate) fn register_encryption(registry: &Registry, key: Option<KeyId>) -> Result<(), prometheus::Error> {
    let (id, value) = key.map_or_else(|| ("none".to_owned(), 0.0), |id| (id.to_string(), 1.0));
    EncryptionMetrics::read_with(registry, &[], move |metrics| metrics.encrypted.set([&id], value))
}
