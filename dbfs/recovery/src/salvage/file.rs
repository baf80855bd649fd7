//! A file as a sequence of extents. A copy or a multipart upload consists of the content of other versions. Every other
//! file has one extent, which is its own content. Patches may lie on top of the extents.
//!
//! Invariant (P3): the digests of the extents match the digest of the file or of its base, and each extent is verified
//! against its own digest.

use std::sync::Arc;

use cli::output::failure::Failure;
use common::ids::{Digest, VersionId};
use common::shutdown::Shutdown;
use common::units::BLOCK_BYTES;
use proto::objects::digest_of_parts;

use super::content::{Content, Reader};
use super::patches::Patches;
use super::report::damaged;

pub(super) struct FileContent {
    extents: Arc<[Content]>,
    overlay: Option<Arc<Overlay>>,
}

struct Overlay {
    patches: Patches,
    /// The content of each of the patches' blobs.
    blobs: Vec<Content>,
    /// The extents are cut to this size, or extended with zeros.
    size: u64,
}

/// How a path of the target compares with a [`FileContent`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Absent,
    Same,
    /// This version had the same content, but has lost it.
    Lost(VersionId),
    Different,
}

impl From<Content> for FileContent {
    fn from(content: Content) -> Self {
        Self { extents: Arc::new([content]), overlay: None }
    }
}

impl FileContent {
    /// Fails unless `extents` make up a version with `size` and `digest`.
    pub(super) fn from_extents(size: u64, digest: Digest, extents: Vec<Content>) -> Result<Self, Failure> {
        let file = Self { extents: extents.into(), overlay: None };
        if (file.size(), file.digest_of_parts()) == (size, digest) {
            Ok(file)
        } else {
            Err(damaged("its parts do not match its digest"))
        }
    }

    /// The file of `size` bytes that `patches` make of this one.
    pub(super) fn with_patches(self, patches: Patches, blobs: Vec<Content>, size: u64) -> Self {
        let is_changed = !patches.is_empty() || size != self.size();
        Self { overlay: is_changed.then(|| Arc::new(Overlay { patches, blobs, size })), ..self }
    }

    pub(super) const fn has_patches(&self) -> bool {
        self.overlay.is_some()
    }

    pub(super) fn size(&self) -> u64 {
        match &self.overlay {
            Some(overlay) => overlay.size,
            None => self.extents.iter().map(|extent| extent.size).fold(0, u64::saturating_add),
        }
    }

    /// Each extent as a file of its own, without any patches.
    pub(super) fn parts(&self) -> impl Iterator<Item = Self> {
        self.extents.iter().cloned().map(Self::from)
    }

    /// The digest of a multipart upload with these extents, without any patches.
    pub(super) fn digest_of_parts(&self) -> Digest {
        match &*self.extents {
            [only] => only.digest,
            several => digest_of_parts(several.iter().map(|extent| (extent.size, extent.digest))),
        }
    }

    /// The BLAKE3 digest of the whole content. Reads the file if it has several extents or patches.
    pub(super) fn digest(&self, shutdown: &Shutdown) -> Result<Digest, Failure> {
        if let [only] = &*self.extents
            && !self.has_patches()
        {
            return Ok(only.digest);
        }
        let (mut reader, mut hasher) = (self.open(shutdown)?, blake3::Hasher::new());
        while let Some(bytes) = reader.read()? {
            hasher.update(&bytes);
        }
        Ok(Digest::new(hasher.finalize().into()))
    }

    /// Whether a version with `digest` has this content.
    pub(super) fn has_digest(&self, digest: &[u8], shutdown: &Shutdown) -> Result<bool, Failure> {
        Ok((!self.has_patches() && self.digest_of_parts().bytes() == digest)
            || self.digest(shutdown)?.bytes() == digest)
    }

    pub(super) fn open(&self, shutdown: &Shutdown) -> Result<FileReader, Failure> {
        let current = self.extents.first().map(|first| first.open(shutdown)).transpose()?;
        Ok(FileReader {
            extents: Arc::clone(&self.extents),
            overlay: self.overlay.clone(),
            offset: 0,
            index: 0,
            current,
            blob: None,
            shutdown: shutdown.clone(),
        })
    }
}

pub(super) struct FileReader {
    extents: Arc<[Content]>,
    overlay: Option<Arc<Overlay>>,
    /// The number of patched bytes that were returned.
    offset: u64,
    /// The extent that `current` reads.
    index: usize,
    current: Option<Reader>,
    /// The appended blob that was read last. A blob's visible bytes precede those of every later blob.
    blob: Option<BlobReader>,
    shutdown: Shutdown,
}

/// Reads one blob at ascending offsets.
struct BlobReader {
    index: usize,
    reader: Reader,
    /// The bytes that were read last, and their offset in the blob.
    block: Vec<u8>,
    block_offset: u64,
}

impl BlobReader {
    fn fill(&mut self, mut offset: u64, mut buffer: &mut [u8]) -> Result<(), Failure> {
        while !buffer.is_empty() {
            let skipped = offset.checked_sub(self.block_offset).ok_or_else(|| damaged("its appended parts overlap"))?;
            let known = self.block.get(usize::try_from(skipped).unwrap_or(usize::MAX)..).unwrap_or_default();
            if known.is_empty() {
                self.block_offset += self.block.len() as u64;
                self.block = self.reader.read()?.ok_or_else(|| damaged("an appended part is too short"))?;
                continue;
            }
            let (filled, rest) = buffer.split_at_mut(known.len().min(buffer.len()));
            filled.copy_from_slice(known.split_at(filled.len()).0);
            offset += filled.len() as u64;
            buffer = rest;
        }
        Ok(())
    }

    /// Only the whole blob can be compared with its digest.
    fn verify(mut self) -> Result<(), Failure> {
        while self.reader.read()?.is_some() {}
        Ok(())
    }
}

impl FileReader {
    /// Returns the next bytes, which are never empty, or `None` at the end of a verified file.
    pub(super) fn read(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(overlay) = self.overlay.clone() else { return self.read_extents() };
        if self.shutdown.is_triggered() {
            return Err(Failure::interrupted());
        }
        if self.offset == overlay.size {
            // Only the whole of an extent can be compared with its digest.
            while self.current.as_mut().map_or(Ok(None), Reader::read)?.is_some() {}
            return self.blob.take().map_or(Ok(()), BlobReader::verify).map(|()| None);
        }
        let mut bytes = self.read_extents()?.unwrap_or_else(|| vec![0; BLOCK_BYTES]);
        bytes.truncate(usize::try_from(overlay.size - self.offset).unwrap_or(usize::MAX));
        let offset = self.offset;
        overlay
            .patches
            .overlay(&mut bytes, offset, |index, start, buffer| self.open_blob(&overlay, index)?.fill(start, buffer))?;
        self.offset += bytes.len() as u64;
        Ok(Some(bytes))
    }

    fn open_blob(&mut self, overlay: &Overlay, index: usize) -> Result<&mut BlobReader, Failure> {
        let reader = match self.blob.take() {
            Some(open) if open.index == index => open,
            earlier => {
                earlier.map_or(Ok(()), BlobReader::verify)?;
                let content = overlay.blobs.get(index).ok_or_else(|| damaged("an appended part is unknown"))?;
                BlobReader { index, reader: content.open(&self.shutdown)?, block: Vec::new(), block_offset: 0 }
            }
        };
        Ok(self.blob.insert(reader))
    }

    fn read_extents(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        while let Some(reader) = &mut self.current {
            match reader.read()? {
                Some(bytes) if bytes.is_empty() => {}
                Some(bytes) => return Ok(Some(bytes)),
                None => {
                    self.current =
                        self.extents.get(self.index + 1).map(|next| next.open(&self.shutdown)).transpose()?;
                    self.index += 1;
                }
            }
        }
        Ok(None)
    }

    pub(super) fn verify(mut self) -> Result<(), Failure> {
        while self.read()?.is_some() {}
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn inline(text: &str) -> Content {
        let digest = Digest::new(blake3::hash(text.as_bytes()).into());
        Content { size: text.len() as u64, digest, inline: Some(text.into()), replicas: Vec::new() }
    }

    #[test]
    fn patched_file_is_cut_or_extended_and_its_base_is_verified() {
        let read = |base: Content, size| {
            let mut patches = Patches::default();
            patches.add(1, 2, "X".into());
            FileContent::from(base).with_patches(patches, Vec::new(), size).digest(&Shutdown::default()).ok()
        };
        assert_eq!(read(inline("abcd"), 3), Some(inline("aXc").digest));
        assert_eq!(read(inline("abcd"), 6), Some(inline("aXcd\0\0").digest));
        assert_eq!(read(Content { inline: Some("zbcd".into()), ..inline("abcd") }, 3), None);
    }

    #[test]
    fn appended_blobs_lie_between_the_patches_and_are_verified_whole() {
        let read = |first: Content| {
            let mut patches = Patches::default();
            patches.add_blob(2, 8, VersionId::new(7));
            patches.add(3, 4, "X".into());
            patches.add(6, u64::MAX, Bytes::new());
            patches.add_blob(6, 9, VersionId::new(8));
            let file = FileContent::from(inline("ab")).with_patches(patches, vec![first, inline("xyz")], 9);
            file.digest(&Shutdown::default()).ok()
        };
        assert_eq!(read(inline("cdefgh")), Some(inline("abcXefxyz").digest));
        assert_eq!(read(Content { inline: Some("cdefg!".into()), ..inline("cdefgh") }), None);
        assert_eq!(read(inline("cde")), None);
    }

    #[test]
    fn missing_reordered_or_damaged_extents_are_refused() {
        let digest = digest_of_parts(["ab", "cd"].map(|text| (2, inline(text).digest)));
        let read = |extents| FileContent::from_extents(4, digest, extents)?.digest(&Shutdown::default());
        assert_eq!(read(vec![inline("ab"), inline(""), inline("cd")]).ok(), Some(inline("abcd").digest));
        let damaged = Content { inline: Some("cx".into()), ..inline("cd") };
        for extents in [vec![], vec![inline("ab")], vec![inline("cd"), inline("ab")], vec![inline("ab"), damaged]] {
            assert!(read(extents).is_err());
        }
    }
}
