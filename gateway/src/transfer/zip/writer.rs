//! Writes a zip archive that can also be read from a pipe.
//!
//! A file's checksum follows its content, in a data descriptor. Java accepts that only after deflated content, so files
//! are written as deflate's uncompressed blocks. The blocks have a fixed length, because a file's header must already
//! tell whether its descriptor has 64-bit sizes.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use parking_lot::Mutex;
use rawzip::extra_fields::ExtraFieldId;
use rawzip::path::EntryPath;
use rawzip::time::UtcDateTime;
use rawzip::{CompressionMethod, DataDescriptorOutput, Header, ZipArchiveWriter};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

const BLOCK_BYTES: u64 = u16::MAX as u64;
const BLOCK_HEADER_BYTES: u64 = 5;
const SEND_BYTES_MIN: usize = 64 << 10;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

pub(super) struct Member {
    pub(super) name: String,
    pub(super) size: u64,
    /// Since the Unix epoch.
    pub(super) modified_seconds: u32,
    /// The permission bits.
    pub(super) mode: u32,
}

impl Member {
    /// The extended timestamp for the member's header. `rawzip` adds it only to the index.
    fn timestamp(&self) -> Vec<u8> {
        [&[1], self.modified_seconds.to_le_bytes().as_slice()].concat()
    }
}

pub(super) struct Writer<W> {
    zip: ZipArchiveWriter<Buffer>,
    buffer: Buffer,
    to: W,
}

impl<W: AsyncWrite + Unpin> Writer<W> {
    pub(super) fn new(to: W) -> Self {
        let buffer = Buffer::default();
        Self { zip: ZipArchiveWriter::new(buffer.clone()), buffer, to }
    }

    pub(super) async fn add_directory(&mut self, member: Member) -> Result<()> {
        let start = self.buffer.0.lock().len();
        self.zip
            .new_dir(EntryPath::verbatim(format!("{}/", member.name).into_bytes()))
            .unix_permissions(0o040_000 | member.mode)
            .last_modified(UtcDateTime::from_unix(member.modified_seconds.into()))
            .extra_field(ExtraFieldId::EXTENDED_TIMESTAMP, &member.timestamp(), Header::LOCAL)?
            .create()?;
        self.buffer.mark_utf8(start + 6);
        self.buffer.send(&mut self.to, SEND_BYTES_MIN).await
    }

    /// `pieces` must deliver `member.size` bytes.
    pub(super) async fn add_file(&mut self, member: Member, mut pieces: mpsc::Receiver<Bytes>) -> Result<()> {
        let (start, size) = (self.buffer.0.lock().len(), member.size);
        let mut header = self
            .zip
            .new_file(EntryPath::verbatim(member.name.as_bytes()))
            .compression_method(CompressionMethod::DEFLATE)
            .unix_permissions(0o100_000 | member.mode)
            .last_modified(UtcDateTime::from_unix(member.modified_seconds.into()))
            .extra_field(ExtraFieldId::EXTENDED_TIMESTAMP, &member.timestamp(), Header::LOCAL)?;
        if size + size.div_ceil(BLOCK_BYTES) * BLOCK_HEADER_BYTES >= u32::MAX.into() {
            header = header.extra_field(ExtraFieldId::ZIP64, &[0; 16], Header::LOCAL)?;
        }
        let (mut file, _) = header.start()?;
        self.buffer.mark_utf8(start + 6);
        let mut crc = Box::new(Digest::new(CrcAlgorithm::Crc32IsoHdlc));
        file.write_all(&block_header(size))?;
        while let Some(mut piece) = pieces.recv().await {
            while !piece.is_empty() {
                let room = BLOCK_BYTES - crc.get_amount() % BLOCK_BYTES;
                let part = piece.split_to(piece.len().min(room as usize));
                crc.update(&part);
                file.write_all(&part)?;
                if part.len() as u64 == room && crc.get_amount() < size {
                    file.write_all(&block_header(size - crc.get_amount()))?;
                }
                self.buffer.send(&mut self.to, SEND_BYTES_MIN).await?;
            }
        }
        file.finish(DataDescriptorOutput::new(crc.finalize() as u32, size))?;
        self.buffer.send(&mut self.to, SEND_BYTES_MIN).await
    }

    pub(super) async fn finish(mut self) -> Result<()> {
        let mut at = self.buffer.0.lock().len();
        self.zip.finish()?;
        while let Some(length) = self.buffer.index_record_length(at) {
            self.buffer.mark_utf8(at + 8);
            at += length;
        }
        self.buffer.send(&mut self.to, 0).await
    }
}

/// The header of the next block, if `left` bytes of the file remain (RFC 1951, section 3.2.4).
fn block_header(left: u64) -> [u8; BLOCK_HEADER_BYTES as usize] {
    let [low, high] = (left.min(BLOCK_BYTES) as u16).to_le_bytes();
    [u8::from(left <= BLOCK_BYTES), low, high, !low, !high]
}

/// The output of `rawzip`, which writes synchronously.
#[derive(Clone, Default)]
struct Buffer(Arc<Mutex<Vec<u8>>>);

impl Buffer {
    async fn send(&self, to: &mut (impl AsyncWrite + Unpin), bytes_min: usize) -> Result<()> {
        if self.0.lock().len() >= bytes_min {
            let bytes = std::mem::take(&mut *self.0.lock());
            to.write_all(&bytes).await?;
        }
        Ok(())
    }

    /// Sets the flag for a name in UTF-8. `rawzip` sets it only if it may also cut the name at its last colon.
    fn mark_utf8(&self, flags_offset: usize) {
        if let Some(flags) = self.0.lock().get_mut(flags_offset + 1) {
            *flags |= 0x08;
        }
    }

    /// The length of the record at `offset`, if it is a record of the central directory.
    fn index_record_length(&self, offset: usize) -> Option<usize> {
        let bytes = self.0.lock();
        let record = bytes.get(offset..)?.first_chunk::<46>().filter(|record| record.starts_with(b"PK\x01\x02"))?;
        let [name, extra] = [[record[28], record[29]], [record[30], record[31]]].map(u16::from_le_bytes);
        Some(record.len() + usize::from(name) + usize::from(extra))
    }
}

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Write::write(&mut *self.0.lock(), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use dbfs_tests::{Ran, skip};

    use super::*;

    const MODIFIED: u32 = 1_700_000_001;
    /// Each reader checks the content of `a.zip`, and prints the names.
    const READERS: [(&str, &str); 3] = [
        ("bsdtar", "cat a.zip | bsdtar -xOf - >/dev/null && cat a.zip | bsdtar -tf -"),
        ("unzip", "unzip -tqq a.zip && unzip -Z1 a.zip"),
        (
            "python3",
            r#"python3 -c 'import zipfile; z = zipfile.ZipFile("a.zip"); assert not z.testzip(); print(*z.namelist(), sep="\n")'"#,
        ),
    ];
    const JAVA: &str = "class Read { public static void main(String[] a) throws Exception {
        var zip = new java.util.zip.ZipInputStream(new java.io.BufferedInputStream(System.in));
        for (java.util.zip.ZipEntry entry; (entry = zip.getNextEntry()) != null;) System.out.println(entry.getName());
    } }";

    fn run(directory: &tempfile::TempDir, script: &str) -> String {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).current_dir(directory).envs([("LC_ALL", "C.UTF-8"), ("TZ", "JST-9")]);
        let output = shell.output().unwrap();
        assert!(output.stderr.is_empty(), "{script}: {:.500}", String::from_utf8_lossy(&output.stderr));
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        Ran::from(output).ok();
        printed
    }

    /// Returns the directory of the archive, or `None` if a reader is missing.
    async fn write_and_read(members: &[(String, u64)], readers: &[(&str, &str)]) -> Option<tempfile::TempDir> {
        let directory = tempfile::tempdir().unwrap();
        if let Some((tool, _)) =
            readers.iter().find(|it| run(&directory, &format!("command -v {}; :", it.0)).is_empty())
        {
            skip(&format!("{tool} is not installed"));
            return None;
        }
        let mut file = tokio::fs::File::create(directory.path().join("a.zip")).await.unwrap();
        let (mut writer, piece) = (Writer::new(&mut file), Bytes::from(b"PK\x07\x08.".repeat(20_000)));
        for (name, size) in members {
            let short = name.trim_end_matches('/').to_owned();
            let member = Member { name: short, size: *size, modified_seconds: MODIFIED, mode: 0o644 };
            if name.ends_with('/') {
                writer.add_directory(member).await.unwrap();
                continue;
            }
            let (sender, pieces) = mpsc::channel(*size as usize / piece.len() + 1);
            for start in (0..*size as usize).step_by(piece.len()) {
                sender.try_send(piece.slice(..piece.len().min(*size as usize - start))).unwrap();
            }
            drop(sender);
            writer.add_file(member, pieces).await.unwrap();
        }
        writer.finish().await.unwrap();
        file.flush().await.unwrap();
        std::fs::write(directory.path().join("Read.java"), JAVA).unwrap();
        for (tool, script) in readers {
            let names = run(&directory, script);
            assert!(names.lines().eq(members.iter().map(|(name, _)| name)), "{tool}: {names:.500}");
        }
        Some(directory)
    }

    fn small_members() -> Vec<(String, u64)> {
        let names = ["empty", "größe 10:30.txt", "a..b", "block", "more", "blocks"];
        let files = names.into_iter().zip([0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 3 * BLOCK_BYTES]);
        files.chain([("日本/", 0)]).map(|(name, size)| (name.to_owned(), size)).collect()
    }

    #[tokio::test]
    async fn other_readers_get_the_names_content_and_times() {
        let Some(directory) = write_and_read(&small_members(), &READERS).await else { return };
        for extract in ["cat a.zip | bsdtar -xf -", "unzip -oq a.zip"] {
            let printed = run(&directory, &format!("{extract} && stat -c '%s %Y' more && rm more"));
            assert_eq!(printed.trim(), format!("65536 {MODIFIED}"));
        }
    }

    #[tokio::test]
    #[ignore = "writes 4 GiB, and needs a JDK"]
    async fn other_readers_accept_zip64() {
        // With its block headers, this file is just above the limit of 32-bit sizes.
        let mut members = vec![("large".to_owned(), u64::from(u32::MAX) - 1000)];
        members.extend(small_members().into_iter().chain((0..66_000).map(|number| (number.to_string(), 1))));
        write_and_read(&members, &[READERS.as_slice(), &[("java", "java Read.java <a.zip")]].concat()).await;
    }
}
