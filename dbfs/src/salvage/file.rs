//! A file as a sequence of extents. A copy or a multipart upload consists of the content of other versions. Every other
//! file has one extent, which is its own content. Patches may lie on top of the extents.
//!
//! Invariant (P3): the digests of the extents match the digest of the file or of its base, and each extent is verified
//! against its own digest.

use std::sync::Arc;

use cli::output::failure::Failure;
use common::ids::Digest;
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
    /// The extents are cut to this size, or extended with zeros.
    size: u64,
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
    pub(super) fn with_patches(self, patches: Patches, size: u64) -> Self {
        let is_changed = !patches.is_empty() || size != self.size();
        Self { overlay: is_changed.then(|| Arc::new(Overlay { patches, size })), ..self }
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

    pub(super) fn open(&self, shutdown: &Shutdown) -> Result<FileReader, Failure> {
        let current = self.extents.first().map(|first| first.open(shutdown)).transpose()?;
        Ok(FileReader {
            extents: Arc::clone(&self.extents),
            overlay: self.overlay.clone(),
            offset: 0,
            index: 0,
            current,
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
    shutdown: Shutdown,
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
            return Ok(None);
        }
        let mut bytes = self.read_extents()?.unwrap_or_else(|| vec![0; BLOCK_BYTES]);
        bytes.truncate(usize::try_from(overlay.size - self.offset).unwrap_or(usize::MAX));
        overlay.patches.overlay(&mut bytes, self.offset);
        self.offset += bytes.len() as u64;
        Ok(Some(bytes))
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
            FileContent::from(base).with_patches(patches, size).digest(&Shutdown::default()).ok()
        };
        assert_eq!(read(inline("abcd"), 3), Some(inline("aXc").digest));
        assert_eq!(read(inline("abcd"), 6), Some(inline("aXcd\0\0").digest));
        assert_eq!(read(Content { inline: Some("zbcd".into()), ..inline("abcd") }, 3), None);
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
