//! The `gateway` section of the configuration.

use std::net::IpAddr;
use std::path::PathBuf;

use axum::http::Uri;
use common::address;
use common::units::{ByteCount, Span};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use server::config::{Invalid, Section};

const SECTION: Section = Section("gateway");

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Config {
        /// Display name, unique among the gateways. Empty: the machine's name and the port.
        pub name: String = String::new(),
        /// Name of the machine, as its chunkservers have it. The gateway prefers their disks.
        pub host: String = String::new(),
        /// The site or the cluster that the gateway prefers. Empty: that of its machine, or else the nearest site.
        pub site: String = String::new(),
        /// Directory with `ca.pem`, `node.pem` and `node.key`.
        pub identity_dir: PathBuf = PathBuf::new(),
        /// Addresses of supernodes, or of chunkservers whose cluster becomes the gateway's home.
        pub supernodes: Vec<String> = Vec::new(),
        /// Address to bind: `host:port`.
        pub listen: String = "127.0.0.1:7080".to_owned(),
        /// The URL that users open, and that share links contain. Empty: derived from `listen`.
        pub public_url: String = String::new(),
        /// Names accepted in the Host header, in addition to that of the URL, `localhost` and IP addresses.
        pub allowed_hosts: Vec<String> = Vec::new(),
        /// Addresses or networks of the proxies whose X-Forwarded-For header is trusted.
        pub trusted_proxies: Vec<String> = Vec::new(),
        pub s3: S3 = S3::default(),
        pub tls: Tls = Tls::default(),
        pub access_log: AccessLog = AccessLog::default(),
        pub limits: Limits = Limits::default(),
        pub shutdown: ShutdownTimes = ShutdownTimes::default(),
    }
}

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct S3 {
        /// Address to bind: `host:port`. Empty: the gateway does not serve S3.
        pub listen: String = String::new(),
        /// The endpoint that S3 clients use. Empty: derived from `listen`.
        pub public_url: String = String::new(),
        /// Base domains for virtual-host addressing, in addition to the host of the endpoint and `localhost`.
        pub domains: Vec<String> = Vec::new(),
        /// The region that buckets report. Signatures may name any region.
        pub region: String = "us-east-1".to_owned(),
    }
}

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Tls {
        /// False: plain HTTP, which needs a loopback address or `allow_plain_http`.
        pub enabled: bool = true,
        /// Permits plain HTTP on any address, for example behind a proxy that terminates TLS.
        pub allow_plain_http: bool = false,
        /// A PEM certificate chain. Empty: the certificate in `identity_dir`.
        pub certificate_file: PathBuf = PathBuf::new(),
        /// The private key of `certificate_file`.
        pub key_file: PathBuf = PathBuf::new(),
    }
}

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct AccessLog {
        /// Writes one line of JSON for each request.
        pub enabled: bool = false,
        /// Empty: stdout.
        pub output_file: PathBuf = PathBuf::new(),
        /// The file is rotated at this size. Zero: another program rotates it.
        pub file_bytes_max: ByteCount = ByteCount::mib(64),
    }
}

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct Limits {
        /// Memory for the content of all transfers.
        pub memory_bytes_max: ByteCount = ByteCount::mib(256),
        /// Authenticated connections.
        pub connections_max: u32 = 1024,
        /// Event streams of change feeds. They take at most half of `connections_max`.
        pub change_streams_max: u32 = 256,
        /// How long a client may stall a request or leave a connection idle.
        pub stall_timeout: Span = Span::seconds(60),
        /// Concurrent requests without credentials.
        pub anonymous_requests_max: u32 = 256,
        /// Concurrent requests without credentials from one IPv4 address or IPv6 /64 network.
        pub anonymous_requests_per_address_max: u32 = 64,
        /// Memory for anonymous downloads, in addition to `memory_bytes_max`.
        pub anonymous_memory_bytes_max: ByteCount = ByteCount::mib(64),
    }
}

common::settings! {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    #[serde(default, deny_unknown_fields)]
    pub struct ShutdownTimes {
        /// How long the gateway still accepts requests after it has stopped being ready.
        pub delay: Span = Span::seconds(5),
        /// How long running requests may continue after the delay.
        pub grace: Span = Span::seconds(50),
    }
}

impl Config {
    /// Errors: a value is invalid. The error names the key.
    pub fn validate(&self) -> Result<(), Invalid> {
        let is_set = |path: &PathBuf| !path.as_os_str().is_empty();
        SECTION.require(is_set(&self.identity_dir), "identity_dir", "name the directory of a gateway certificate")?;
        SECTION.require(!self.supernodes.is_empty(), "supernodes", "name at least one supernode")?;
        self.supernodes.iter().try_for_each(|one| SECTION.address("supernodes", address::check_reachable(one)))?;
        SECTION.address("listen", address::parse(&self.listen))?;
        SECTION.require(
            self.public_url.is_empty() || is_origin(&self.public_url),
            "public_url",
            "write a URL without a path, such as https://files.example.org",
        )?;
        let are_names = self.allowed_hosts.iter().all(|host| is_name(host));
        SECTION.require(are_names, "allowed_hosts", "write host names without a port")?;
        self.proxies()?;
        let Tls { enabled, allow_plain_http, certificate_file, key_file } = &self.tls;
        SECTION.require(
            *enabled || *allow_plain_http || address::is_loopback(&self.listen),
            "tls.enabled",
            "plain HTTP exposes passwords; enable TLS, listen on a loopback address, or set tls.allow_plain_http",
        )?;
        let is_pair = is_set(certificate_file) == is_set(key_file);
        SECTION.require(is_pair, "tls.key_file", "set both certificate_file and key_file, or neither")?;
        self.validate_s3()?;
        let is_too_small = (1..1 << 20).contains(&self.access_log.file_bytes_max.get());
        SECTION.require(!is_too_small, "access_log.file_bytes_max", "must be 0 or at least 1MiB")?;
        for (key, span) in [("shutdown.delay", self.shutdown.delay), ("shutdown.grace", self.shutdown.grace)] {
            SECTION.require(span.as_millis() <= 24 * 3_600_000, key, "must be at most 24h")?;
        }
        let limits @ Limits { connections_max, stall_timeout, .. } = &self.limits;
        for (key, bytes) in [
            ("limits.memory_bytes_max", limits.memory_bytes_max),
            ("limits.anonymous_memory_bytes_max", limits.anonymous_memory_bytes_max),
        ] {
            SECTION.require((32 << 20..=1 << 40).contains(&bytes.get()), key, "must be between 32MiB and 1TiB")?;
        }
        for (key, count) in [
            ("limits.anonymous_requests_max", limits.anonymous_requests_max),
            ("limits.anonymous_requests_per_address_max", limits.anonymous_requests_per_address_max),
        ] {
            SECTION.require((1..=16_384).contains(&count), key, "must be between 1 and 16384")?;
        }
        SECTION.require(*connections_max >= 8, "limits.connections_max", "must be at least 8")?;
        // Each stream takes one of the 4096 concurrent requests on the connection to a supernode.
        let streams_fit = (1..=2048).contains(&limits.change_streams_max);
        SECTION.require(streams_fit, "limits.change_streams_max", "must be between 1 and 2048")?;
        let is_usable = (1000..=3_600_000).contains(&stall_timeout.as_millis());
        SECTION.require(is_usable, "limits.stall_timeout", "must be between 1s and 1h")
    }

    fn validate_s3(&self) -> Result<(), Invalid> {
        let S3 { listen, public_url, domains, region } = &self.s3;
        SECTION.require(
            public_url.is_empty() || is_origin(public_url),
            "s3.public_url",
            "write a URL without a path, such as https://s3.example.org",
        )?;
        SECTION.require(
            domains.iter().all(|domain| is_name(domain) && !domain.split('.').any(str::is_empty)),
            "s3.domains",
            "write domain names without a wildcard or port, such as s3.example.org",
        )?;
        let is_region = (1..=64).contains(&region.len()) && is_name(region);
        SECTION.require(is_region, "s3.region", "write a name of up to 64 characters, such as us-east-1")?;
        if listen.is_empty() {
            return Ok(());
        }
        SECTION.address("s3.listen", address::parse(listen))?;
        let is_distinct = *listen != self.listen || listen.ends_with(":0");
        SECTION.require(is_distinct, "s3.listen", "S3 needs its own port; use a different port from gateway.listen")?;
        SECTION.require(
            self.tls.enabled || self.tls.allow_plain_http || address::is_loopback(listen),
            "s3.listen",
            "plain HTTP exposes file content; enable TLS, listen on a loopback address, or set tls.allow_plain_http",
        )
    }

    pub(crate) fn proxies(&self) -> Result<Vec<IpNet>, Invalid> {
        let parse = |text: &String| text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
        let networks: Option<_> = self.trusted_proxies.iter().map(parse).collect();
        networks.ok_or_else(|| SECTION.invalid("trusted_proxies", "write IP addresses or networks, such as 10.0.0.0/8"))
    }

    /// The gateway's URL, without a trailing slash.
    pub fn url(&self, machine: &str, bound_port: &str) -> String {
        self.origin(&self.public_url, &self.listen, machine, bound_port)
    }

    /// The S3 endpoint, without a trailing slash.
    pub fn s3_url(&self, machine: &str, bound_port: &str) -> String {
        self.origin(&self.s3.public_url, &self.s3.listen, machine, bound_port)
    }

    fn origin(&self, public_url: &str, listen: &str, machine: &str, bound_port: &str) -> String {
        if !public_url.is_empty() {
            return public_url.trim_end_matches('/').to_ascii_lowercase();
        }
        let host = listen.rsplit_once(':').map(|(host, _)| host).filter(|host| !["0.0.0.0", "[::]"].contains(host));
        format!("{}://{}:{bound_port}", if self.tls.enabled { "https" } else { "http" }, host.unwrap_or(machine))
    }
}

fn is_name(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
}

fn is_origin(url: &str) -> bool {
    let is_http = |uri: &Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    !url.contains(['@', '?', '#']) && url.parse::<Uri>().is_ok_and(|uri| is_http(&uri) && uri.path() == "/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_http_needs_loopback_or_an_explicit_setting() {
        let mut config = Config { identity_dir: "id".into(), supernodes: vec!["a:1".into()], ..Config::default() };
        config.tls.enabled = false;
        config.validate().unwrap();
        config.listen = "0.0.0.0:80".into();
        assert_eq!(config.validate().unwrap_err().key, "tls.enabled");
        config.tls.allow_plain_http = true;
        config.validate().unwrap();
        assert_eq!(config.url("web", "80"), "http://web:80");
    }

    fn with_s3(s3: S3) -> Config {
        Config { identity_dir: "id".into(), supernodes: vec!["a:1".into()], s3, ..Config::default() }
    }

    #[test]
    fn plain_s3_needs_loopback_or_an_explicit_setting() {
        let mut config = with_s3(S3 { listen: "0.0.0.0:7090".into(), ..S3::default() });
        config.validate().unwrap();
        assert_eq!(config.s3_url("web", "7090"), "https://web:7090");
        config.tls.enabled = false;
        assert_eq!(config.validate().unwrap_err().key, "s3.listen");
        config.tls.allow_plain_http = true;
        config.s3.public_url = "https://S3.example/".into();
        config.validate().unwrap();
        assert_eq!(config.s3_url("web", "7090"), "https://s3.example");
    }

    #[test]
    fn bad_s3_setting_is_refused_by_key() {
        let refused_key = |s3| with_s3(s3).validate().unwrap_err().key;
        for listen in ["7090", "127.0.0.1:7080"] {
            assert_eq!(refused_key(S3 { listen: listen.into(), ..S3::default() }), "s3.listen");
        }
        for domain in ["", "*.a", ".a", "a:1"] {
            assert_eq!(refused_key(S3 { domains: vec![domain.into()], ..S3::default() }), "s3.domains");
        }
        for region in ["", "a/b"] {
            assert_eq!(refused_key(S3 { region: region.into(), ..S3::default() }), "s3.region");
        }
        assert_eq!(refused_key(S3 { public_url: "https://a/b".into(), ..S3::default() }), "s3.public_url");
    }

    #[test]
    fn public_url_is_an_origin() {
        assert!(["https://a.example", "HTTP://A:80/", "http://[::1]:1"].into_iter().all(is_origin));
        assert!(!["a.example", "ftp://a", "https://a/b", "https://u@a", "https://a?b"].into_iter().any(is_origin));
    }
}
