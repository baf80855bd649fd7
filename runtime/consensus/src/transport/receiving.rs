//! Receives a snapshot. It is written to a file named after the digest of the whole snapshot, so that a transfer that
//! broke off can resume. A member with an encrypted directory writes only whole pages.

use std::io::{self, Write};
use std::path::Path;

use common::encryption::Cipher;
use common::ids::Digest;
use proto::raft::v1 as pb;
use tonic::Streaming;

use crate::blocking::blocking;
use crate::schema;
use crate::state::{Files, TemporaryFile, check_space, digest_of};
use crate::vfs::PAGE_BYTES;
use crate::vfs::layout::PAGES;

const PREFIX: &str = "incoming-";

fn name(digest: Digest) -> String {
    format!("{PREFIX}{digest}")
}

/// The number of bytes already received for the snapshot with this digest and length.
pub(crate) fn received_bytes(files: &Files, digest: Digest, length: u64) -> u64 {
    let found = std::fs::metadata(files.directory().join(name(digest)));
    align_down(files.cipher(), found.map_or(0, |found| found.len())).min(length)
}

/// Rounds `bytes` down to the unit in which snapshots are written.
const fn align_down(cipher: &Cipher, bytes: u64) -> u64 {
    if cipher.is_active() { bytes - bytes % PAGE_BYTES as u64 } else { bytes }
}

/// Appends `parts` to the bytes received earlier and verifies the digest. If the transfer fails, the file is kept for
/// the next attempt, unless the digest is wrong.
pub(crate) async fn receive(
    files: &Files,
    reserve_bytes: u64,
    header: &pb::SnapshotHeader,
    mut parts: Streaming<pb::SnapshotPart>,
) -> io::Result<TemporaryFile> {
    let announced = Digest::try_from(header.digest.as_ref()).map_err(schema::invalid)?;
    let (path, cipher) = (files.directory().join(name(announced)), files.cipher().clone());
    let mut file = begin(&path, files, reserve_bytes, header).await?;
    let (mut received, mut unwritten) = (header.offset, Vec::new());
    while let Some(part) = parts.message().await.map_err(io::Error::other)? {
        let Some(pb::snapshot_part::Part::Bytes(bytes)) = part.part else {
            return Err(schema::invalid("a snapshot part holds no bytes"));
        };
        received += bytes.len() as u64;
        if received > header.length {
            return Err(schema::invalid("the snapshot is longer than announced"));
        }
        unwritten.extend_from_slice(&bytes);
        let offset = received - unwritten.len() as u64;
        let rest = unwritten.split_off(align_down(&cipher, unwritten.len() as u64) as usize);
        cipher.encrypt(PAGES, offset, &mut unwritten);
        let pages = std::mem::replace(&mut unwritten, rest);
        file = blocking(move || file.write_all(&pages).map(|()| file)).await?;
    }
    drop(file);
    if received != header.length {
        return Err(schema::invalid("the snapshot is shorter than announced"));
    }
    let scratch = TemporaryFile::at(path.clone());
    blocking(move || {
        if digest_of(&path, &cipher)? != (received, announced) {
            return Err(schema::invalid("the snapshot arrived damaged"));
        }
        common::disk::sync_file(&std::fs::File::open(path)?)?;
        Ok(scratch)
    })
    .await
}

/// Checks that there is disk space for the remaining bytes, then opens the file for appending at the sender's offset.
async fn begin(
    path: &Path,
    files: &Files,
    reserve_bytes: u64,
    header: &pb::SnapshotHeader,
) -> io::Result<std::fs::File> {
    let (path, directory, cipher) = (path.to_owned(), files.directory().to_owned(), files.cipher().clone());
    let (offset, length) = (header.offset, header.length);
    blocking(move || {
        if offset == 0 {
            remove_unfinished(&directory)?;
        }
        check_space(&directory, length.saturating_sub(offset), reserve_bytes)?;
        let file = std::fs::File::options().create(true).append(true).open(path)?;
        if align_down(&cipher, file.metadata()?.len()) != offset {
            return Err(schema::invalid("the partial snapshot's length differs from the sender's offset"));
        }
        file.set_len(offset)?;
        Ok(file)
    })
    .await
}

fn remove_unfinished(directory: &Path) -> io::Result<()> {
    let entries: Vec<_> = std::fs::read_dir(directory)?.collect::<io::Result<_>>()?;
    let unfinished = entries.iter().filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX));
    unfinished.map(std::fs::DirEntry::path).try_for_each(std::fs::remove_file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_snapshot_without_space_is_refused_before_its_first_byte() {
        let directory = tempfile::tempdir().unwrap();
        let files = Files::open(directory.path(), &Cipher::NONE, true).unwrap();
        let path = directory.path().join("incoming-x");
        let header = pb::SnapshotHeader { length: 1 << 20, ..pb::SnapshotHeader::default() };
        let refused = begin(&path, &files, u64::MAX, &header).await;
        assert_eq!(refused.err().unwrap().kind(), io::ErrorKind::StorageFull);
        assert!(!path.exists());
        begin(&path, &files, 0, &header).await.unwrap();
        assert!(path.exists());
    }
}
