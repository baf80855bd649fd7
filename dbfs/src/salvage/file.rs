//! A file as a sequence of extents. A copy or a multipart upload consists of the content of other versions. Every other
//! file has one extent, which is its own content.
//!
//! Invariant (P3): the digests of the extents match the file's digest, and each extent is verified against its own
//! digest.

use std::sync::Arc;

use cli::output::failure::Failure;
use common::ids::Digest;
use common::shutdown::Shutdown;
use proto::objects::digest_of_parts;

use super::content::{Content, Reader};
use super::report::damaged;

pub(super) struct FileContent {
    extents: Arc<[Content]>,
}

impl From<Content> for FileContent {
    fn from(content: Content) -> Self {
        Self { extents: Arc::new([content]) }
    }
}

impl FileContent {
    /// Fails unless `extents` make up a version with `size` and `digest`.
    pub(super) fn from_extents(size: u64, digest: Digest, extents: Vec<Content>) -> Result<Self, Failure> {
        let file = Self { extents: extents.into() };
        if (file.size(), file.digest_of_parts()) == (size, digest) {
            Ok(file)
        } else {
            Err(damaged("its parts do not match its digest"))
        }
    }

    pub(super) fn size(&self) -> u64 {
        self.extents.iter().map(|extent| extent.size).fold(0, u64::saturating_add)
    }

    /// Each extent as a file of its own.
    pub(super) fn parts(&self) -> impl Iterator<Item = Self> {
        self.extents.iter().cloned().map(Self::from)
    }

    /// The digest of a multipart upload with these extents.
    pub(super) fn digest_of_parts(&self) -> Digest {
        match &*self.extents {
            [only] => only.digest,
            several => digest_of_parts(several.iter().map(|extent| (extent.size, extent.digest))),
        }
    }

    /// The BLAKE3 digest of the whole content. Reads the file if it has several extents.
    pub(super) fn digest(&self, shutdown: &Shutdown) -> Result<Digest, Failure> {
        if let [only] = &*self.extents {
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
        Ok(FileReader { extents: Arc::clone(&self.extents), index: 0, current, shutdown: shutdown.clone() })
    }
}

pub(super) struct FileReader {
    extents: Arc<[Content]>,
    /// The extent that `current` reads.
    index: usize,
    current: Option<Reader>,
    shutdown: Shutdown,
}

impl FileReader {
    /// Returns the next bytes, which are never empty, or `None` at the end of a verified file.
    pub(super) fn read(&mut self) -> Result<Option<Vec<u8>>, Failure> {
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
