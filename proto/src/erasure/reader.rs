//! Reads a chunk from its fragments, and decodes only if a data fragment fails or is slow.
//!
//! The caller fetches and verifies the bytes of fragments. A read holds at most one row and its parity (P10).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use common::time::Clock;
use futures::stream::{FuturesUnordered, StreamExt};

use super::decoder::{ALIGNMENT, Decoder};
use super::layout::Layout;

/// The state of the reads of one chunk.
#[derive(Clone, Debug)]
pub struct StripeReader {
    /// The chunk.
    pub layout: Layout,
    /// The fragments that are asked last. The reader adds those that fail or are overtaken.
    pub avoided: BTreeSet<u32>,
    /// If no fragment answers for this long, the reader also asks others.
    pub patience: Duration,
    /// Measures `patience`.
    pub clock: Clock,
}

impl StripeReader {
    /// Returns the bytes of `wanted` up to the end of its first row, in one piece per cell. `fetch` returns exactly the
    /// given range, at most 1 MiB, of the fragment with the given number.
    ///
    /// # Errors
    /// Too few fragments are readable. Lists the errors of `fetch`.
    pub async fn read<E, F>(
        &mut self,
        wanted: Range<u64>,
        fetch: impl Fn(u32, Range<u64>) -> F,
    ) -> Result<Vec<Bytes>, Vec<E>>
    where
        F: Future<Output = Result<Bytes, E>>,
    {
        self.read_with(wanted, fetch, || true, |length| vec![0; length]).await
    }

    /// Like [`StripeReader::read`], but asks other fragments after `patience` only if `may_hedge` returns true, and
    /// decodes into buffers of the given length from `allocate`.
    pub async fn read_with<E, F, B>(
        &mut self,
        wanted: Range<u64>,
        fetch: impl Fn(u32, Range<u64>) -> F,
        mut may_hedge: impl FnMut() -> bool,
        allocate: impl Fn(usize) -> B,
    ) -> Result<Vec<Bytes>, Vec<E>>
    where
        F: Future<Output = Result<Bytes, E>>,
        B: AsMut<[u8]> + AsRef<[u8]> + Send + 'static,
    {
        let (code, parts) = (self.layout.code, self.locate(&wanted));
        let start = parts.values().map(|part| part.start).min().unwrap_or(0) / ALIGNMENT * ALIGNMENT;
        let end = parts.values().map(|part| part.end).max().unwrap_or(0).next_multiple_of(ALIGNMENT);
        let mut order: Vec<u32> = (0..code.width()).collect();
        order.sort_by_key(|number| (self.avoided.contains(number), !parts.contains_key(number)));

        let (mut cells, mut errors, mut running) = (BTreeMap::new(), Vec::new(), FuturesUnordered::new());
        let (needed, mut asked, mut delays) = (code.data() as usize, 0, 0);
        let is_direct = parts.keys().all(|number| !self.avoided.contains(number));
        let has_parts = |cells: &BTreeMap<u32, Bytes>| parts.keys().all(|number| cells.contains_key(number));
        while !has_parts(&cells) && cells.len() < needed {
            let spares = errors.len() + delays;
            let count = if is_direct && spares == 0 { parts.len() } else { needed + spares };
            for &number in order.iter().take(count).skip(asked) {
                let fetching = fetch(number, start..end);
                running.push(async move { (number, fetching.await) });
            }
            asked = count;
            match self.clock.timeout(self.patience, running.next()).await {
                Some(Some((number, Ok(cell)))) => drop(cells.insert(number, cell)),
                Some(Some((_, Err(error)))) => errors.push(error),
                Some(None) => return Err(errors),
                None => delays += usize::from(asked < order.len() && may_hedge()),
            }
        }
        drop(running);
        self.avoided.extend(order.iter().take(asked));
        self.avoided.retain(|number| !cells.contains_key(number));
        if cells.values().any(|cell| cell.len() as u64 != end - start) {
            return Err(errors);
        }
        let decoder = if has_parts(&cells) { None } else { Decoder::new(code.data(), code.parity(), &cells) };
        let restore = |number| {
            let mut cell = allocate((end - start) as usize);
            decoder.as_ref()?.restore(number, cell.as_mut()).map(|()| Bytes::from_owner(cell))
        };
        let cut = |(number, part): (u32, Range<u64>)| {
            let cell = cells.get(&number).cloned().or_else(|| restore(number))?;
            Some(cell.slice((part.start - start) as usize..(part.end - start) as usize))
        };
        parts.into_iter().map(cut).collect::<Option<_>>().ok_or(errors)
    }

    /// The ranges of the data fragments that hold the first row of `wanted`.
    fn locate(&self, wanted: &Range<u64>) -> BTreeMap<u32, Range<u64>> {
        let row = self.layout.row_at(wanted.start);
        let part = |number| {
            let cell = row.content_of(number);
            let place = |offset: u64| row.in_fragment.start + offset.clamp(cell.start, cell.end) - cell.start;
            (number, place(wanted.start)..place(wanted.end))
        };
        (0..self.layout.code.data()).map(part).filter(|(_, part)| !part.is_empty()).collect()
    }
}
