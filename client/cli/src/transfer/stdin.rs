//! Checks the length of an upload from stdin. The end of a pipe does not show whether its writer succeeded.
//!
//! Invariant: an input of the wrong length produces a read error instead of end-of-file, so the upload is aborted and
//! nothing is published. Empty input, as from a failed writer, replaces no content unless its size is stated.

use std::io::{self, BufRead};
use std::path::Path;
use std::pin::Pin;
use std::task::{self, Poll, ready};

use common::path::RemotePath;
use common::units::ByteCount;
use proto::error::ErrorCode;
use tokio::io::{AsyncRead, ReadBuf};

use crate::context::Context;
use crate::output::failure::Failure;
use client::names::Entry;
use client::upload::{Condition, Source};

const EMPTY_HINT: &str = "check the program that writes to stdin, or pass --size 0 to empty the file";

/// The options for stdin that `upload` and `update` share.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct StdinOptions {
    /// With stdin: store nothing unless exactly this many bytes arrive
    #[arg(long, value_name = "N")]
    size: Option<ByteCount>,
    /// With stdin: store nothing if the input is empty
    #[arg(long)]
    no_empty: bool,
}

impl StdinOptions {
    /// Refuses the options if the source is not stdin.
    pub(crate) fn check(self, is_stdin: bool) -> Result<(), Failure> {
        if !is_stdin && (self.size.is_some() || self.no_empty) {
            return Err(Failure::usage("--size and --no-empty are for stdin")
                .hint("use - as the source, and redirect the file with < FILE"));
        }
        Ok(())
    }

    /// Waits for the first byte or the end of the input, unless an option already decides about empty input.
    pub(crate) async fn peek(self, context: &Context) -> Result<Stdin, Failure> {
        let is_empty = self.size.is_none() && !self.no_empty && context.run_prompt(|_| is_stdin_empty()).await?;
        Ok(if is_empty { Stdin::Empty } else { Stdin::Unread(self) })
    }

    /// Returns the reason to refuse the input after `count` bytes have been read, if there is one.
    fn refusal(self, count: u64, has_ended: bool) -> Option<String> {
        match self.size.map(ByteCount::get) {
            Some(size) if count > size => Some(format!("it is longer than the {size} bytes of --size")),
            Some(size) if has_ended && count < size => {
                Some(format!("it ended after {count} of the {size} bytes of --size"))
            }
            _ if has_ended && count == 0 && self.no_empty => Some("it is empty, and --no-empty is set".to_owned()),
            _ => None,
        }
    }
}

/// The input of an upload that has not begun.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stdin {
    /// It must not be read again, because a terminal reports the end of its input only once.
    Empty,
    /// The upload reads it, and checks its length against the options.
    Unread(StdinOptions),
}

impl Stdin {
    pub(crate) fn source(self) -> Source {
        match self {
            Self::Empty => Source::stream(tokio::io::empty()),
            Self::Unread(options) => Source::stream(CheckedInput { input: tokio::io::stdin(), options, count: 0 }),
        }
    }

    /// Narrows the condition `asked`, so that empty input replaces no content. `current` is the entry at `path`, if
    /// there is one and the caller may see it.
    pub(crate) fn condition(
        self,
        asked: Condition,
        path: &RemotePath,
        current: Option<&Entry>,
    ) -> Result<Condition, Failure> {
        if !matches!(self, Self::Empty) {
            return Ok(asked);
        }
        if let Some(size) = current.map(Entry::size).filter(|size| size.get() > 0) {
            let message = format!("stdin is empty, and would replace the {size} of {path}");
            return Err(Failure::of(ErrorCode::Exists, message).hint(EMPTY_HINT).at(path.as_str()));
        }
        Ok(match asked {
            Condition::Any | Condition::Present => {
                current.and_then(Entry::version).map_or(Condition::Absent, Condition::Version)
            }
            Condition::Absent | Condition::Version(_) => asked,
        })
    }

    /// Explains the servers' refusal of the condition that [`Stdin::condition`] has added.
    pub(crate) fn explain(self, failure: Failure) -> Failure {
        if !matches!(self, Self::Empty) || failure.code != ErrorCode::Exists {
            return failure;
        }
        Failure { message: format!("stdin is empty, and {}", failure.message), ..failure }.hint(EMPTY_HINT)
    }
}

/// The first bytes stay in the buffer of the standard library, through which tokio reads too.
fn is_stdin_empty() -> Result<bool, Failure> {
    let mut input = io::stdin().lock();
    let first = input.fill_buf().map_err(|error| Failure::local("cannot read", Path::new("stdin"), &error))?;
    Ok(first.is_empty())
}

struct CheckedInput<R> {
    input: R,
    options: StdinOptions,
    /// The number of bytes read so far.
    count: u64,
}

impl<R: AsyncRead + Unpin> AsyncRead for CheckedInput<R> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut task::Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let (before, has_room) = (buffer.filled().len(), buffer.remaining() > 0);
        ready!(Pin::new(&mut this.input).poll_read(context, buffer))?;
        let added = buffer.filled().len() - before;
        this.count += added as u64;
        let Some(reason) = this.options.refusal(this.count, has_room && added == 0) else {
            return Poll::Ready(Ok(()));
        };
        // A read that fails must not return bytes.
        buffer.set_filled(before);
        Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidInput, reason)))
    }
}
