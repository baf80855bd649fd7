//! The `cache` section of the configuration.

use std::path::PathBuf;

use common::units::{ByteCount, Span};

common::settings! {
    /// The read cache, which keeps chunks of other clusters and of S3 tiers.
    #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct CacheConfig {
        /// Where the cached chunks are kept. Empty: `cache` under `data_dir`.
        pub directory: PathBuf = PathBuf::new(),
        /// The disk budget. With 0, the node relays chunks without keeping them.
        pub bytes_max: ByteCount = ByteCount::mib(10 * 1024),
        /// The cache shrinks to keep this percentage of its file system free, in addition to the node's reserves.
        pub free_percent_min: u32 = 15,
        /// A chunk that has not been read for this long is deleted.
        pub unused_max: Span = Span::seconds(7 * 86_400),
        /// How many links of the cluster graph a search follows.
        pub hops_max: u32 = 8,
    }
}
