//! The `chunkserver.kv` section of the configuration: the port that serves the Redis protocol.

use std::path::PathBuf;

use common::address;
use common::units::ByteCount;
use serde::{Deserialize, Serialize};
use server::config::{Invalid, Section};

const SECTION: Section = Section("chunkserver");

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Config {
        /// `host:port`, bound once the cluster has a store. Empty: a free port on the host of `listen.control`, which
        /// the node keeps across restarts.
        pub listen: String = String::new(),
        /// The address that clients connect to. Empty: the bound one, or for a wildcard address, the bound port on the
        /// host of the announced control address.
        pub advertise: String = String::new(),
        /// Without TLS, access keys and data cross the network unencrypted.
        pub tls: bool = true,
        /// A PEM certificate chain for clients. Empty: the node's certificate.
        pub certificate_file: PathBuf = PathBuf::new(),
        pub key_file: PathBuf = PathBuf::new(),
        /// Logs each request with its user, its first key and its outcome, but without values.
        pub log_requests: bool = false,
        /// Authenticated connections. One user may have 75 % of them.
        pub connections_max: usize = 4096,
        /// The memory for requests and replies. One user may have 75 % of it.
        pub memory_bytes_max: ByteCount = ByteCount::mib(256),
    }
}

impl Config {
    /// Checks the section.
    ///
    /// # Errors
    /// The first value that cannot be used.
    pub fn validate(&self) -> Result<(), Invalid> {
        if !self.listen.is_empty() {
            SECTION.address("kv.listen", address::parse(&self.listen))?;
        }
        if !self.advertise.is_empty() {
            SECTION.address("kv.advertise", address::check_reachable(&self.advertise))?;
            let has_port = address::parse(&self.listen).is_ok_and(|(_, port)| port != 0);
            SECTION.require(has_port, "kv.listen", "must have a fixed port if kv.advertise is set")?;
        }
        let is_pair = self.certificate_file.as_os_str().is_empty() == self.key_file.as_os_str().is_empty();
        SECTION.require(is_pair, "kv.key_file", "set both certificate_file and key_file, or neither")?;
        SECTION.require(self.connections_max >= 8, "kv.connections_max", "must be at least 8")?;
        let is_usable = (64 << 20..=1 << 40).contains(&self.memory_bytes_max.get());
        SECTION.require(is_usable, "kv.memory_bytes_max", "must be between 64MiB and 1TiB")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusable_values_are_reported_with_their_keys() {
        let key_of = |change: fn(&mut Config)| {
            let mut config = Config::default();
            change(&mut config);
            config.validate().err().map(|invalid| invalid.key)
        };
        assert_eq!(key_of(|_| {}), None);
        assert_eq!(key_of(|config| config.listen = "7103".into()), Some("kv.listen"));
        assert_eq!(key_of(|config| config.advertise = "0.0.0.0:7103".into()), Some("kv.advertise"));
        assert_eq!(key_of(|config| config.advertise = "n1:7103".into()), Some("kv.listen"));
        assert_eq!(key_of(|config| config.certificate_file = "a.pem".into()), Some("kv.key_file"));
        assert_eq!(key_of(|config| config.connections_max = 0), Some("kv.connections_max"));
        assert_eq!(key_of(|config| config.memory_bytes_max = ByteCount::mib(1)), Some("kv.memory_bytes_max"));
    }
}
