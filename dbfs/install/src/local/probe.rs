//! Asks a process of this machine whether it is ready.

use std::time::Duration;

use cli::context::Context;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const PROBE_REPLY_BYTES_MAX: u64 = 4096;

/// Requests `/readyz` at the metrics `address` of a process. The error is the reason why it is not ready.
pub(crate) async fn check_ready(context: &Context, address: &str) -> Result<(), String> {
    let request = async {
        let mut connection = tokio::net::TcpStream::connect(address).await?;
        connection.write_all(b"GET /readyz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").await?;
        let mut reply = String::new();
        connection.take(PROBE_REPLY_BYTES_MAX).read_to_string(&mut reply).await?;
        std::io::Result::Ok(reply)
    };
    match context.seams.clock.timeout(PROBE_TIMEOUT, request).await {
        Some(Ok(reply)) if reply.starts_with("HTTP/1.1 200") => Ok(()),
        Some(Ok(reply)) => Err(reply.split_once("\r\n\r\n").unwrap_or_default().1.trim().to_owned()),
        Some(Err(error)) => Err(format!("{address}: {error}")),
        None => Err(format!("{address} does not answer")),
    }
}
