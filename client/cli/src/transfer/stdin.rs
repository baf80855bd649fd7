//! Checks the length of an upload from stdin. The end of a pipe does not show whether its writer succeeded.
//!
//! Invariant: an input of the wrong length produces a read error instead of end-of-file, so the upload is aborted and
//! nothing is published.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use common::units::ByteCount;
use tokio::io::{AsyncRead, ReadBuf};

use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::transfer::forecast::Replaced;
use client::upload::{Source, UploadReceipt};

/// The options for stdin that `upload` and `update` share.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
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

    /// Stdin as the source of an upload.
    pub(crate) fn source(self) -> Source {
        Source::stream(CheckedInput { input: tokio::io::stdin(), options: self, count: 0 })
    }

    /// Warns if empty input replaced a non-empty file, unless `--size 0` was given.
    pub(crate) fn warn_if_emptied(self, console: &Console, replaced: &Replaced, receipt: &UploadReceipt) {
        let Replaced { entry, forecast } = replaced;
        let replaced = entry.as_ref().map_or(0, |entry| entry.size().get());
        if receipt.size.get() == 0 && replaced > 0 && self.size.is_none() {
            let (path, size) = (console.name(receipt.path.as_str()), ByteCount::new(replaced));
            let remedy = match forecast.survives_empty_write() {
                true => "look for the previous version with `dbfs trash list` or `dbfs versions list`, and ",
                false => "",
            };
            console.warn(&format!(
                "stdin was empty and replaced the {size} of {path}; {remedy}use --no-empty to refuse empty input"
            ));
        }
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

struct CheckedInput<R> {
    input: R,
    options: StdinOptions,
    /// The number of bytes read so far.
    count: u64,
}

impl<R: AsyncRead + Unpin> AsyncRead for CheckedInput<R> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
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
