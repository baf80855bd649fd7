//! One connection to Redis: the URL, TLS, authentication, and the round-trip time.
//!
//! This file opens the socket itself, because the TLS support of the `redis` crate uses the process's default crypto
//! provider, which DBFS never installs.
//!
//! Invariant (P9): errors never quote the URL or the text of a reply. Both can contain the password.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::net::{Connection, Network};
use common::task;
use common::time::Clock;
use common::tls::SYSTEM_CA_FILES;
use futures::future::BoxFuture;
use redis::aio::MultiplexedConnection;
use redis::{
    AsyncConnectionConfig, Cmd, ConnectionAddr, ConnectionInfo, ErrorKind, FromRedisValue, IntoConnectionInfo,
    RedisError,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::UnixStream;
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

const INVALID_URL: &str = "its URL is not redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE] or unix:///PATH; \
    special characters in a password must be percent-encoded";

/// An authenticated connection on which a read has succeeded. Dropping it closes the socket.
pub(super) struct Link {
    connection: MultiplexedConnection,
    driver: AbortOnDropHandle<()>,
    /// The duration of the first read on this connection.
    pub(super) round_trip: Duration,
}

/// The PEM files that a `rediss://` URL names in its query.
struct TlsFiles {
    ca: Option<PathBuf>,
    cert: Option<PathBuf>,
    key: Option<PathBuf>,
}

impl Link {
    /// Connects without a timeout. All errors in this module are messages for the user.
    pub(super) async fn open(url: String, network: Network, clock: Clock) -> Result<Self, String> {
        let (info, tls) = parse(&url)?;
        let stream = connect(info.addr().clone(), tls, network).await?;
        // Sending the library's name to Redis would cost a round trip.
        let login = info.redis_settings().clone().set_skip_set_lib_name();
        let config = AsyncConnectionConfig::default().set_response_timeout(None);
        let (connection, driver) =
            MultiplexedConnection::new_with_config(&login, stream, config).await.map_err(|error| describe(&error))?;
        let driver = AbortOnDropHandle::new(task::spawn(driver));
        let mut link = Self { connection, driver, round_trip: Duration::ZERO };
        // Probes with `GETRANGE`, because an ACL that allows only the commands of the cache would refuse `PING`.
        let mut probe = redis::cmd("GETRANGE");
        probe.arg("dbfs:probe").arg(0).arg(0);
        let began = clock.now();
        link.send::<Vec<u8>>(&probe).await?;
        link.round_trip = clock.now().since(began);
        Ok(link)
    }

    /// Whether the connection has ended, for example because Redis closes idle ones.
    pub(super) fn is_closed(&self) -> bool {
        self.driver.is_finished()
    }

    /// Boxed, so that the types of the `redis` crate do not become part of every download's future.
    pub(super) fn send<'a, T: FromRedisValue + Send + 'a>(&self, command: &'a Cmd) -> BoxFuture<'a, Result<T, String>> {
        let mut connection = self.connection.clone();
        Box::pin(async move { command.query_async::<T>(&mut connection).await.map_err(|error| describe(&error)) })
    }
}

fn parse(text: &str) -> Result<(ConnectionInfo, Option<TlsFiles>), String> {
    let mut url = redis::parse_redis_url(text).ok_or(INVALID_URL)?;
    let file = |name: &str| url.query_pairs().find(|pair| pair.0 == name).map(|pair| PathBuf::from(&*pair.1));
    let files = TlsFiles { ca: file("ca"), cert: file("cert"), key: file("key") };
    let is_tls = matches!(url.scheme(), "rediss" | "valkeys");
    if is_tls {
        // Rejects a URL with a fragment. The fragment is either the end of a password with an unescaped `#`, or the
        // unsupported `#insecure`.
        if url.fragment().is_some() || url.set_scheme("redis").is_err() {
            return Err(INVALID_URL.to_owned());
        }
    } else if files.ca.is_some() || files.cert.is_some() || files.key.is_some() {
        return Err("its URL names certificates, but does not begin with rediss://".to_owned());
    }
    let info = url.into_connection_info().map_err(|_| INVALID_URL)?;
    Ok((info, is_tls.then_some(files)))
}

async fn connect(address: ConnectionAddr, tls: Option<TlsFiles>, network: Network) -> Result<Connection, String> {
    let unreachable = |error: std::io::Error| match error.kind() {
        // Hides the text of this error, because it quotes the address. If the URL lacks escapes, the parsed address may
        // be part of the password.
        std::io::ErrorKind::TimedOut => "cannot connect to Redis: timed out".to_owned(),
        _ => format!("cannot connect to Redis: {error}"),
    };
    let (host, port) = match address {
        ConnectionAddr::Tcp(host, port) => (host, port),
        ConnectionAddr::Unix(path) => {
            let stream = UnixStream::connect(path).await.map_err(unreachable)?;
            return Ok(Box::new(stream) as Connection);
        }
        _ => return Err(INVALID_URL.to_owned()),
    };
    let target = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let Some(files) = tls else {
        return network.connect(&target).await.map_err(unreachable);
    };
    let name = ServerName::try_from(host).map_err(|_| INVALID_URL)?;
    let config = tokio::task::spawn_blocking(move || files.load()).await.map_err(|error| error.to_string())??;
    let plain = network.connect(&target).await.map_err(unreachable)?;
    match TlsConnector::from(Arc::new(config)).connect(name, plain).await {
        Ok(stream) => Ok(Box::new(stream) as Connection),
        Err(error) if common::tls::untrusted_peer(&error).is_some() => {
            Err(format!("{error}; if Redis uses a private CA, add ?ca=FILE to the URL"))
        }
        Err(error) => Err(format!("the TLS handshake with Redis failed: {error}")),
    }
}

impl TlsFiles {
    fn load(self) -> Result<ClientConfig, String> {
        let ca = self
            .ca
            .or_else(|| std::env::var_os("SSL_CERT_FILE").filter(|file| !file.is_empty()).map(PathBuf::from))
            .or_else(|| SYSTEM_CA_FILES.into_iter().map(PathBuf::from).find(|file| file.exists()))
            .ok_or("this system has no CA certificates; add ?ca=FILE to the URL")?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(read_pem::<CertificateDer<'static>>(&ca, "certificate")?);
        let builder = common::tls::client_builder().with_root_certificates(roots);
        match (self.cert, self.key) {
            (None, None) => Ok(builder.with_no_client_auth()),
            (Some(cert), Some(key)) => {
                let chain = read_pem::<CertificateDer<'static>>(&cert, "certificate")?;
                let key = read_pem::<PrivateKeyDer<'static>>(&key, "private key")?.swap_remove(0);
                let config = builder.with_client_auth_cert(chain, key);
                config.map_err(|error| format!("cannot use the client certificate {}: {error}", cert.display()))
            }
            _ => Err("its URL must name both cert and key, or neither".to_owned()),
        }
    }
}

/// Returns all objects of type `T` in a PEM file. Fails if there are none.
fn read_pem<T: PemObject>(file: &Path, kind: &str) -> Result<Vec<T>, String> {
    let bytes = std::fs::read(file).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    // A system bundle may have comments in another encoding, which the PEM parser skips.
    let text = common::text::decode(&bytes).map_or(bytes, String::into_bytes);
    let found: Result<Vec<T>, _> = T::pem_slice_iter(&text).collect();
    found.ok().filter(|all| !all.is_empty()).ok_or_else(|| format!("{} holds no usable {kind}", file.display()))
}

fn describe(error: &RedisError) -> String {
    let detail = error.detail().unwrap_or_default();
    let reason = match (error.kind(), error.code()) {
        (ErrorKind::Io, _) => return format!("the connection to Redis failed: {error}"),
        (ErrorKind::AuthenticationFailed, _) | (_, Some("WRONGPASS")) => "Redis rejected the user name or the password",
        (_, code) if code == Some("NOAUTH") || detail.starts_with("Authentication") => "Redis requires a password",
        (_, Some("NOPERM")) => "the Redis user needs GETRANGE and SET on the keys dbfs:*",
        (_, Some("OOM")) => "Redis is full; set its maxmemory-policy to allkeys-lru",
        (_, Some("READONLY")) => "Redis is a read-only replica",
        (_, Some("MOVED")) => "Redis Cluster is not supported",
        _ if detail.starts_with("DB index") => "Redis has no database with the number in the URL",
        (_, Some(code)) if code.bytes().all(|byte| byte.is_ascii_uppercase()) => {
            return format!("Redis replied with the error {code}");
        }
        _ => "Redis sent an unexpected reply",
    };
    reason.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_files_are_read_in_the_encodings_of_other_text_files() {
        let pem = "\u{feff}-----BEGIN CERTIFICATE-----\r\nAAAA\r\n-----END CERTIFICATE-----\r\n".repeat(2);
        let utf16: Vec<u8> = pem.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        for content in [pem.into_bytes(), utf16] {
            std::fs::write(file.path(), content).unwrap();
            assert_eq!(read_pem::<CertificateDer<'static>>(file.path(), "certificate").unwrap().len(), 2);
        }
    }
}
