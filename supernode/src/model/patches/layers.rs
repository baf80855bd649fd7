//! The content at a position of a chain: its base, and the patches on top.

use common::path::RemotePath;
use proto::patches::overlay;
use proto::rights::Rights;
use raft_server::row::unreadable;
use rusqlite::Connection;

use super::blob::Appended;
use super::chain::{self, Chain, Position};
use super::member::Member;
use super::ranges::Span;
use super::{base, blob, member};
use crate::core::permission::Caller;
use crate::model::access::rules;
use crate::model::versions::content;
use crate::model::versions::version::{self, Version};

/// Content of up to this size on an inline base is read and hashed whole, and needs no cluster.
pub(crate) const SMALL_BYTES_MAX: u64 = 16 << 10;

pub(crate) struct Layers {
    pub(crate) base: Version,
    pub(crate) patches: Span,
}

impl Layers {
    /// `position` must be that of a member or a fold.
    pub(crate) fn at(tables: &Connection, position: Position) -> rusqlite::Result<Self> {
        let base = base::below(tables, position)?;
        let patches = Span { chain: position.chain, after: base.sequence, last: position.sequence };
        Ok(Self { base: version::referenced(tables, base.version)?, patches })
    }

    /// The content, cut or extended to `size_bytes`, if that is small and needs no cluster.
    pub(crate) fn read_small(&self, tables: &Connection, size_bytes: u64) -> rusqlite::Result<Option<Vec<u8>>> {
        let stored = match size_bytes {
            0 => Some(Vec::new()),
            1..=SMALL_BYTES_MAX => content::find(tables, self.base.id)?,
            _ => None,
        };
        let Some(mut bytes) = stored else { return Ok(None) };
        if blob::of_span(tables, self.patches)?.iter().any(|it| it.range.start < size_bytes) {
            return Ok(None);
        }
        bytes.resize(size_bytes as usize, 0);
        overlay(&mut bytes, 0, &self.patches.window(tables, 0..size_bytes, u64::MAX)?.ranges);
        Ok(Some(bytes))
    }

    /// Whether a reader of the content may also read the base and the appended blobs, which may have bytes that were
    /// overwritten before the file reached that reader (P9). A folded blob also has the bytes of later writes.
    pub(crate) fn may_reveal_base(&self, tables: &Connection, reader: Caller) -> rusqlite::Result<bool> {
        let chain = chain::referenced(tables, self.patches.chain)?;
        let mut path: RemotePath = chain.path.parse().map_err(unreadable)?;
        if self.patches.after < chain.path_since {
            path = RemotePath::root().join(path.bucket().unwrap_or_default()).map_err(unreadable)?;
        }
        if rules::rights(tables, reader.with_public(false), &path)?.contains(Rights::READ) {
            return Ok(true);
        }
        let appended = blob::of_span(tables, self.patches)?;
        if self.hides_stored_bytes(tables, &appended)? {
            return Ok(false);
        }
        Ok(!appended.iter().any(|it| it.is_folded)
            || (rules::rights(tables, reader, &path)?.contains(Rights::READ)
                && self.is_prefix_of_head(tables, &chain)?))
    }

    /// Whether all later patches have only appended.
    fn is_prefix_of_head(&self, tables: &Connection, chain: &Chain) -> rusqlite::Result<bool> {
        let own = member::at(tables, Position { chain: chain.id, sequence: self.patches.last })?;
        let head = member::at(tables, chain.position())?;
        let is_unbroken = |(own, head): (Member, Member)| own.lineage == head.lineage;
        Ok(self.patches.after >= chain.path_since && own.zip(head).is_some_and(is_unbroken))
    }

    fn hides_stored_bytes(&self, tables: &Connection, appended: &[Appended]) -> rusqlite::Result<bool> {
        let end = appended.iter().map(|it| it.range.end).fold(self.base.size_bytes, u64::max);
        let written = self.patches.written(tables, 0..end)?;
        Ok(written.iter().any(|(range, _)| range.start < self.base.size_bytes)
            || appended.iter().any(|it| !it.is_intact(&written)))
    }
}
