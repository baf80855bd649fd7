//! Uploads that pause half-way for as long as a test needs.

use std::io::{Read, Write};
use std::process::{Child, Stdio};

use dbfs_tests::{Installation, Ran};

use crate::settings::CHUNK;

/// The pause is in the middle of the fourth chunk. A client buffers at most two chunks of a stream, so the nodes have
/// acknowledged the first two chunks by then.
const PAUSE_AT: u64 = 3 * CHUNK + 5 * CHUNK / 8;
/// A source size that leaves several chunks to send after the pause. Requires [`crate::settings::SMALL_CHUNKS`].
pub(crate) const SOURCE_BYTES: u64 = 6 * CHUNK + CHUNK / 4;

/// An upload from a pipe that has sent its first half and waits for the second.
pub(crate) struct PausedUpload {
    pub(crate) child: Child,
    rest: std::fs::File,
}

impl PausedUpload {
    pub(crate) fn begin(installation: &Installation, source: &str, path: &str) -> Self {
        let mut command = installation.command();
        command.args(["upload", "--json", "-", path]).stdin(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut rest = std::fs::File::open(source).unwrap();
        let pipe = child.stdin.as_mut().unwrap();
        if let Err(error) = std::io::copy(&mut Read::take(&mut rest, PAUSE_AT), pipe) {
            panic!("{error}: {:?}", Ran::from(child.wait_with_output().unwrap()));
        }
        pipe.flush().unwrap();

        Self { child, rest }
    }

    pub(crate) fn finish(mut self) -> Ran {
        let mut pipe = self.child.stdin.take().unwrap();
        // If the client has failed already, its own error is more useful than the broken pipe.
        let _ = std::io::copy(&mut self.rest, &mut pipe);
        drop(pipe);
        Ran::from(self.child.wait_with_output().unwrap())
    }
}
