//! Makes and reads the [`LocalCopy`] of a base.

use super::{BLOCK_BYTES, Content, Data, Extent, View};
use crate::data::local_copy::LocalCopy;

/// A copy may have this many extents, and two more per block. The copy of a slow log is thus dropped soon (P10).
const SMALL_EXTENTS_MAX: u64 = 64;

impl Content {
    /// The local copy for the version that stores this content, if the mount has all bytes. Takes that of the base.
    pub(crate) fn to_local_copy(&self) -> Option<LocalCopy> {
        let uses_base = self.uses_base();
        if self.relies_on_draft() || (uses_base && (self.is_cut() || !self.extends_base())) {
            return None;
        }
        let mut copy = if uses_base { self.base.take_local_copy()? } else { LocalCopy::default() };
        for (range, source) in self.extents.iter() {
            copy.0.insert(range.clone(), source.clone());
        }
        let is_compact = copy.0.len() as u64 <= SMALL_EXTENTS_MAX + 2 * (self.size / BLOCK_BYTES);
        is_compact.then_some(copy)
    }
}

impl View {
    /// The same bytes, from the local copy of the base if there is one. Only the order of the extents stays valid.
    pub(crate) fn prefer_local_copy(self) -> Self {
        let mut extents = Vec::<Extent>::with_capacity(self.extents.len());
        for extent in self.extents {
            let range = extent.skip..extent.skip + extent.length;
            let copied = match extent.data {
                Data::Base => self.base.with_local_copy(|copy| Vec::from_iter(copy.extents_within(range))),
                _ => None,
            };
            match copied {
                Some(copied) => extents.extend(copied),
                None => extents.push(extent),
            }
        }
        Self { base: self.base, extents }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::data::base::Base;
    use crate::data::content::Progress;
    use crate::data::staging::Staging;

    fn publish(content: &mut Content) {
        let submission = content.freeze();
        let base = Arc::new(Base::new(content.sequence, Default::default(), content.size, Default::default()));
        base.set_local_copy(submission.to_local_copy());
        content.advance(&submission, &Progress { base, rest: None, is_merged: false });
    }

    /// `None` if a read needs the servers.
    fn read_locally(content: &Content, start: u64) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        for Extent { data, skip, length, .. } in content.view(start..u64::MAX).prefer_local_copy().extents {
            match data {
                Data::Zeros => bytes.resize(bytes.len() + length as usize, 0),
                Data::Memory(block) => bytes.extend(&block.as_slice()[skip as usize..][..length as usize]),
                Data::Base | Data::Disk(_) | Data::Sent(_) => return None,
            }
        }
        Some(bytes)
    }

    #[test]
    fn copy_follows_growth_and_ends_with_an_edit() {
        let staging = Staging::new("unused".into(), u64::MAX, 0);
        let mut content = Content::default();
        content.write(0, b"abc", &staging);
        publish(&mut content);
        content.write(5, b"de", &staging);
        publish(&mut content);
        content.write(7, b"f", &staging);
        assert_eq!(read_locally(&content, 1).unwrap(), b"bc\0\0def");
        content.write(0, b"x", &staging);
        publish(&mut content);
        assert_eq!(read_locally(&content, 0), None);
        assert_eq!(staging.memory_bytes(), 0);
    }

    #[test]
    fn copy_of_many_small_stores_is_dropped() {
        let staging = Staging::new("unused".into(), u64::MAX, 0);
        let mut content = Content::default();
        for _ in 0..=SMALL_EXTENTS_MAX {
            content.write(content.size, b"line", &staging);
            publish(&mut content);
        }
        assert!(!content.base.has_local_copy());
    }
}
