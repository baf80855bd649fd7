//! Serves gRPC on Unix sockets.
//!
//! CSI has no authentication, so only a socket's owner may connect to it. A server creates its socket again if the file
//! is deleted, and deletes the file when it stops.

use std::convert::Infallible;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::shutdown::Shutdown;
use common::task;
use common::time::Clock;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::transport::{Channel, Endpoint, Server};
use tower::ServiceExt;
use tower::util::BoxCloneService;

use crate::identity::Identity;
use crate::v1::identity_server::IdentityServer;

/// The kernel's limit on the path of a socket.
const PATH_BYTES_MAX: usize = 107;
const WAITING_CONNECTIONS_MAX: i32 = 1024;
/// How often a server checks that its socket still exists.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a stopping server waits for calls in progress. Kubernetes repeats an interrupted call.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type Routes = BoxCloneService<Request<Body>, Response<Body>, Infallible>;

/// A listening socket. Dropping it deletes its file.
#[derive(Debug)]
pub(crate) struct Listener {
    socket: Socket,
    path: PathBuf,
    inode: u64,
}

impl Listener {
    /// A handle that accepts connections. The socket's file exists only as long as `self`.
    pub(crate) fn to_async(&self) -> io::Result<UnixListener> {
        UnixListener::from_std(self.socket.try_clone()?.into())
    }

    fn owns_path(&self) -> bool {
        fs::symlink_metadata(&self.path).is_ok_and(|found| found.ino() == self.inode)
    }

    /// Accepts connections until the socket is deleted and cannot be created again.
    async fn accept(mut self, connections: mpsc::Sender<UnixStream>, clock: &Clock) -> io::Result<()> {
        loop {
            let socket = self.to_async()?;
            while self.owns_path() {
                match clock.timeout(CHECK_INTERVAL, socket.accept()).await {
                    Some(Ok((connection, _))) => _ = connections.send(connection).await,
                    Some(Err(error)) => {
                        tracing::warn!(%error, "cannot accept a connection");
                        clock.sleep(CHECK_INTERVAL).await;
                    }
                    None => {}
                }
            }
            tracing::warn!(path = %self.path.display(), "the socket was deleted; creating it again");
            self = listen(&self.path)?;
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if self.owns_path() {
            _ = fs::remove_file(&self.path);
        }
    }
}

/// Listens at `path`. Creates the directory, and replaces the socket of a process that has exited.
///
/// # Errors
/// `AddrInUse` if another process listens there, `AlreadyExists` if the path is not a socket.
pub(crate) fn listen(path: &Path) -> io::Result<Listener> {
    if path.as_os_str().len() > PATH_BYTES_MAX {
        let message = format!("the path of a socket has at most {PATH_BYTES_MAX} bytes");
        return Err(io::Error::new(ErrorKind::InvalidInput, message));
    }
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    remove_stale(path)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.bind(&SockAddr::unix(path)?)?;
    // Nobody can connect before `listen`, so the socket is private under every umask.
    fs::set_permissions(path, Permissions::from_mode(0o600))?;
    socket.listen(WAITING_CONNECTIONS_MAX)?;
    socket.set_nonblocking(true)?;
    Ok(Listener { socket, path: path.to_owned(), inode: fs::symlink_metadata(path)?.ino() })
}

fn remove_stale(path: &Path) -> io::Result<()> {
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(()) };
    if !found.file_type().is_socket() {
        return Err(io::Error::new(ErrorKind::AlreadyExists, "the path exists and is not a socket"));
    }
    match std::os::unix::net::UnixStream::connect(path) {
        Ok(_) => Err(io::Error::new(ErrorKind::AddrInUse, "another process listens on the socket")),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => fs::remove_file(path),
        Err(error) => Err(error),
    }
}

/// Serves the Identity service beside `others`, until `shutdown`. `others` answers unknown calls with `Unimplemented`.
pub(crate) async fn serve_plugin(
    listener: Listener,
    driver: &str,
    others: Routes,
    shutdown: Shutdown,
) -> io::Result<()> {
    let identity = Routes::new(IdentityServer::new(Identity { driver: driver.to_owned() }));
    let both = Routes::new(tower::service_fn(move |request: Request<Body>| {
        let service = if request.uri().path().starts_with("/csi.v1.Identity/") { &identity } else { &others };
        service.clone().oneshot(request)
    }));
    serve(listener, both, shutdown).await
}

/// The future is boxed so that the server is compiled once, in this crate.
pub(crate) fn serve(
    listener: Listener,
    routes: Routes,
    shutdown: Shutdown,
) -> futures::future::BoxFuture<'static, io::Result<()>> {
    let (sender, mut receiver) = mpsc::channel(1);
    let incoming = futures::stream::poll_fn(move |task| receiver.poll_recv(task).map(|it| it.map(io::Result::Ok)));
    // The server drains when the stream of connections ends.
    let server = task::spawn(Server::builder().serve_with_incoming_shutdown(routes, incoming, std::future::pending()));
    Box::pin(async move {
        let clock = Clock::real();
        let accepted = shutdown.guard(listener.accept(sender, &clock)).await;
        clock.timeout(DRAIN_TIMEOUT, server).await;
        accepted.unwrap_or(Ok(()))
    })
}

/// Connects to the socket at `path`.
pub async fn connect(path: &Path) -> io::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("unix:{}", path.display())).map_err(io::Error::other)?;
    endpoint.connect().await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn socket_is_private_and_replaces_only_a_stale_socket() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new/csi.sock");
        let first = listen(&path).unwrap();
        assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o600);
        assert_eq!(listen(&path).unwrap_err().kind(), ErrorKind::AddrInUse);
        drop(first);

        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        drop(listen(&path).unwrap());

        fs::write(&path, "data").unwrap();
        assert_eq!(listen(&path).unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert!(listen(&directory.path().join("a".repeat(100))).unwrap_err().to_string().contains("107 bytes"));
    }
}
