//! Finds the holes of a file, with its unpublished changes.

use std::sync::Arc;

use super::OpenFiles;
use crate::data::base::Base;
use crate::data::extent::{Data, Extent};
use crate::error::{Errno, Error, Result};
use crate::state::node::{Location, NodeId};

/// The `whence` of an `lseek`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sought {
    Data,
    Hole,
}

impl OpenFiles {
    /// The first position of the `sought` kind from `offset` on. The end of the file counts as a hole.
    pub(crate) async fn seek_node(&self, id: NodeId, offset: u64, sought: Sought) -> Result<u64> {
        let (view, location) = self.view_placed(id, offset..u64::MAX).await?;
        for extent in &view.extents {
            let found = match extent.data {
                Data::Base => self.seek_base(&view.base, &location, extent, sought).await,
                Data::Zeros => (sought == Sought::Hole).then_some(extent.start),
                Data::Memory(_) | Data::Disk(_) | Data::Sent(_) => (sought == Sought::Data).then_some(extent.start),
            };
            if let Some(found) = found {
                return Ok(found);
            }
        }
        let end = view.extents.last().filter(|_| sought == Sought::Hole).map(|last| last.range().end);
        end.ok_or(Error::new(Errno::NXIO, "the file has no data from this offset on"))
    }

    /// A base that cannot be searched counts as data, so that the program's read reports the error.
    async fn seek_base(&self, base: &Arc<Base>, at: &Location, extent: &Extent, sought: Sought) -> Option<u64> {
        let as_data = (sought == Sought::Data).then_some(extent.start);
        if base.bytes().is_some() {
            return as_data;
        }
        let Ok(reader) = self.servers.open_base(base, at).await else { return as_data };
        let found = match sought {
            Sought::Data => reader.find_data(extent.start, extent.length).await,
            Sought::Hole => reader.find_hole(extent.start, extent.length).await,
        };
        found.unwrap_or(as_data)
    }
}
