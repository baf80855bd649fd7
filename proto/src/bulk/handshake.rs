//! The first frames of a connection: both sides identify themselves and agree on a protocol version, or one side
//! refuses the other and states the reason.
//!
//! The client sends the 8 bytes `DBFSBULK` and a `HELLO` frame. The server replies with `DBFSBULK` and its own `HELLO`,
//! which names the node so that the client can detect a reassigned address. The connection uses the highest version
//! that both sides support. The server refuses a connection in three cases:
//!
//! - If the cluster is wrong (`E_WRONG_CLUSTER`), or the client lacks a common version or feature bit 0
//!   (`E_PROTOCOL_VERSION`), it sends `GOODBYE` instead of `HELLO`.
//! - If it has too many connections, it sends `GOODBYE` after `HELLO`.
//! - If the connection does not start with `DBFSBULK`, it sends no reply.

use crate::error::ErrorCode;
use common::error::Kind;
use tokio::io::{AsyncRead, AsyncWrite};

use super::frame::{FrameType, Malformed, RequestNumber};
use super::message::{Goodbye, Hello, VERSION_MAX, VERSION_MIN};
use super::transport::{self, FrameReader, FrameWriter};

/// The feature bit for data frames that omit their blocks of zeros. Both sides must set it.
const ZERO_BLOCKS: u64 = 1;

/// The handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The stream failed, or contains something other than a handshake.
    #[error(transparent)]
    Transport(#[from] transport::Error),
    /// One side refused the other; holds the stated reason.
    #[error(transparent)]
    Refused(#[from] Goodbye),
}

impl From<Malformed> for Error {
    fn from(malformed: Malformed) -> Self {
        Error::Transport(malformed.into())
    }
}

impl Hello {
    /// A hello for `cluster`, with the protocol versions that this build supports.
    pub fn of(cluster: common::ids::ClusterId, node: Option<common::ids::NodeId>) -> Self {
        Self { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster, features: ZERO_BLOCKS, node }
    }
}

/// The client side: sends `ours` and waits for the server's hello.
///
/// # Errors
/// The stream failed, or the server refused the connection.
pub async fn ask<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: &mut FrameReader<R>,
    writer: &mut FrameWriter<W>,
    ours: &Hello,
) -> Result<Hello, Error> {
    writer.preface();
    writer.control(RequestNumber::CONNECTION, ours);
    writer.flush().await.map_err(transport::Error::from)?;
    Ok(check_hello(ours, read_hello(reader).await?)?)
}

/// The server side: waits for the client's hello and answers with `ours` or with a refusal.
///
/// # Errors
/// The stream failed, or the client was refused. A refused client is sent the reason.
pub async fn answer<R: AsyncRead + Unpin, W: AsyncWrite + Unpin>(
    reader: &mut FrameReader<R>,
    writer: &mut FrameWriter<W>,
    ours: &Hello,
) -> Result<Hello, Error> {
    let outcome = read_hello(reader).await.and_then(|theirs| Ok(check_hello(ours, theirs)?));
    writer.preface();
    match &outcome {
        Ok(_) => writer.control(RequestNumber::CONNECTION, ours),
        Err(Error::Refused(goodbye)) => writer.control(RequestNumber::CONNECTION, goodbye),
        Err(Error::Transport(_)) => return outcome,
    }
    writer.flush().await.map_err(transport::Error::from)?;
    outcome
}

async fn read_hello<R: AsyncRead + Unpin>(reader: &mut FrameReader<R>) -> Result<Hello, Error> {
    reader.preface().await?;
    let frame = reader.next().await?.ok_or(Malformed::Truncated)?;
    if frame.frame_type == FrameType::Goodbye {
        return Err(Error::Refused(frame.decode()?));
    }
    Ok(frame.decode::<Hello>()?)
}

/// Returns the peer's hello if its cluster, protocol versions and features are compatible with `ours`.
fn check_hello(ours: &Hello, theirs: Hello) -> Result<Hello, Goodbye> {
    if ours.cluster != theirs.cluster {
        return Err(Goodbye::new(
            Kind::Stale,
            ErrorCode::WrongCluster,
            format!("this is cluster {}, not {}", ours.cluster, theirs.cluster),
        ));
    }
    if ours.version_max.min(theirs.version_max) < ours.version_min.max(theirs.version_min) {
        return Err(Goodbye::new(
            Kind::Invalid,
            ErrorCode::ProtocolVersion,
            format!(
                "this node supports bulk protocol versions {} to {}, not {} to {}",
                ours.version_min, ours.version_max, theirs.version_min, theirs.version_max
            ),
        ));
    }
    if theirs.features & ZERO_BLOCKS == 0 {
        let message = "one side of the data connection runs a release before 0.4.0: upgrade it";
        return Err(Goodbye::new(Kind::Invalid, ErrorCode::ProtocolVersion, message));
    }
    Ok(theirs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{ClusterId, NodeId};

    async fn run_handshake(client: Hello, server: Hello) -> (Result<Hello, Error>, Result<Hello, Error>) {
        let (near, far) = tokio::io::duplex(4096);
        let ((near_read, near_write), (far_read, far_write)) = (tokio::io::split(near), tokio::io::split(far));
        let asking = async { ask(&mut FrameReader::new(near_read), &mut FrameWriter::new(near_write), &client).await };
        let answering =
            async { answer(&mut FrameReader::new(far_read), &mut FrameWriter::new(far_write), &server).await };
        tokio::join!(asking, answering)
    }

    fn hello() -> Hello {
        Hello::of(ClusterId::new([1; 16]), None)
    }

    #[tokio::test]
    async fn handshake_gives_each_side_the_hello_of_its_peer() {
        let server = Hello { node: Some(NodeId::new(3)), version_max: 9, ..hello() };
        let (asked, answered) = run_handshake(hello(), server.clone()).await;
        assert_eq!(asked.unwrap(), server);
        assert_eq!(answered.unwrap(), hello());
    }

    #[tokio::test]
    async fn wrong_cluster_or_version_is_refused_with_a_reason() {
        let cases = [
            (Hello { cluster: ClusterId::new([2; 16]), ..hello() }, "E_WRONG_CLUSTER"),
            (Hello { version_min: 8, version_max: 9, ..hello() }, "E_PROTOCOL_VERSION"),
            (Hello { version_min: 1, version_max: 1, ..hello() }, "E_PROTOCOL_VERSION"),
            (Hello { features: 0, ..hello() }, "E_PROTOCOL_VERSION"),
        ];
        for (foreign, code) in cases {
            let (asked, answered) = run_handshake(foreign, hello()).await;
            for result in [asked, answered] {
                let Err(Error::Refused(goodbye)) = result else {
                    panic!("expected a refusal on both sides: {result:?}");
                };
                assert_eq!(goodbye.code, code);
            }
        }
    }

    #[tokio::test]
    async fn foreign_protocol_is_refused() {
        let mut reader = FrameReader::new(&b"GET / HTTP/1.1\r\n\r\n"[..]);
        let mut writer = FrameWriter::new(tokio::io::sink());
        let result = answer(&mut reader, &mut writer, &hello()).await;
        assert!(matches!(result, Err(Error::Transport(transport::Error::Malformed(Malformed::Preface)))), "{result:?}");
    }
}
