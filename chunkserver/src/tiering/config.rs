//! The `tier` section of the configuration.

use common::units::Span;

common::settings! {
    /// The transfers to and from S3 tiers.
    #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct TierConfig {
        /// How often the leader looks for new chunks. The small chunks of one period share an object.
        pub period: Span = Span::seconds(5),
        /// Concurrent uploads or verifications per tier. An upload holds one chunk in memory.
        pub transfers_max: u32 = 4,
        /// How long an S3 server may be silent. An upload may stall for up to 5 times as long.
        pub timeout: Span = Span::seconds(20),
        /// How long the data of a deleted chunk may stay in an object that it shares with others.
        pub repack_after: Span = Span::seconds(86_400),
        /// How often the leader lists a tier to find missing and leftover objects.
        pub audit_period: Span = Span::seconds(86_400),
        /// The time in which the leader downloads and verifies every object once. 0s turns this off.
        pub scrub_period: Span = Span::seconds(90 * 86_400),
    }
}
