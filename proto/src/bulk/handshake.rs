//! The first frames of a connection: both sides identify themselves and agree on a protocol version, or one side
//! refuses the other and states the reason.
//!
//! The client sends the 8 bytes `DBFSBULK` and a `HELLO` frame. The server replies with `DBFSBULK` and its own `HELLO`,
//! which names the node so that the client can detect a reassigned address. The connection uses the highest version
//! that both sides support, and the features that they have in common. The server refuses a connection in three cases:
//!
//! - If the cluster is wrong (`E_WRONG_CLUSTER`) or there is no common version (`E_PROTOCOL_VERSION`), it sends
//!   `GOODBYE` instead of `HELLO`.
//! - If it has too many connections, it sends `GOODBYE` after `HELLO`.
//! - If the connection does not start with `DBFSBULK`, it sends no reply.

use crate::error::ErrorCode;
use common::error::Kind;
use tokio::io::{AsyncRead, AsyncWrite};

use super::frame::{FrameType, Malformed, RequestNumber};
use super::message::{CLIENT_VERSION_MIN, Goodbye, Hello, PROGRESS_VERSION, VERSION_MAX, VERSION_MIN};
use super::transport::{self, FrameReader, FrameWriter};

/// The feature bit for data frames that omit their blocks of zeros.
pub const ZERO_BLOCKS: u64 = 1;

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

    /// The hello with which `node` answers a connection. Its version range also covers older clients.
    pub fn of_server(cluster: common::ids::ClusterId, node: common::ids::NodeId) -> Self {
        Self { version_min: CLIENT_VERSION_MIN, ..Self::of(cluster, Some(node)) }
    }

    /// Whether the sender supports PROGRESS frames. A peer without that support closes the connection when it receives
    /// a PROGRESS frame.
    pub const fn supports_progress(&self) -> bool {
        self.version_max >= PROGRESS_VERSION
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
    let theirs = check_hello(ours, read_hello(reader).await?)?;
    agree_on_features(writer, ours, &theirs);
    Ok(theirs)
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
        Ok(theirs) => {
            writer.control(RequestNumber::CONNECTION, ours);
            agree_on_features(writer, ours, theirs);
        }
        Err(Error::Refused(goodbye)) => writer.control(RequestNumber::CONNECTION, goodbye),
        Err(Error::Transport(_)) => return outcome,
    }
    writer.flush().await.map_err(transport::Error::from)?;
    outcome
}

fn agree_on_features<W: AsyncWrite + Unpin>(writer: &mut FrameWriter<W>, ours: &Hello, theirs: &Hello) {
    if ours.features & theirs.features & ZERO_BLOCKS != 0 {
        writer.omit_zero_blocks();
    }
}

async fn read_hello<R: AsyncRead + Unpin>(reader: &mut FrameReader<R>) -> Result<Hello, Error> {
    reader.preface().await?;
    let frame = reader.next().await?.ok_or(Malformed::Truncated)?;
    if frame.frame_type == FrameType::Goodbye {
        return Err(Error::Refused(frame.decode()?));
    }
    Ok(frame.decode::<Hello>()?)
}

/// Returns the peer's hello if its cluster and protocol versions are compatible with `ours`.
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
    Ok(theirs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bulk::activity::Activity;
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
    async fn zeros_are_omitted_only_if_both_sides_know_the_feature() {
        let earlier = Hello { features: 0, ..hello() };
        for (client, server, omits) in
            [(hello(), hello(), true), (earlier.clone(), hello(), false), (hello(), earlier, false)]
        {
            let (near, far) = tokio::io::duplex(4 << 20);
            let mut sides = [near, far].map(|stream| {
                let (reading, writing) = tokio::io::split(stream);
                let activity = Activity::default();
                (FrameReader::new(reading).counting(&activity), FrameWriter::new(writing), activity)
            });
            let [near, far] = &mut sides;
            tokio::try_join!(ask(&mut near.0, &mut near.1, &client), answer(&mut far.0, &mut far.1, &server)).unwrap();
            for (_, writer, _) in &mut sides {
                writer.data(RequestNumber::new(1), 0, &[0; 16], &vec![0; 1 << 20]).await.unwrap();
            }
            for (reader, _, activity) in &mut sides {
                let mut received = vec![1; reader.next().await.unwrap().unwrap().data_length];
                reader.data(&mut received).await.unwrap();
                assert_eq!(received, vec![0; 1 << 20]);
                assert_eq!(activity.read() < 1000, omits);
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
