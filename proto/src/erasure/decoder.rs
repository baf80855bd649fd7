//! Restores data cells as linear combinations of K other cells.
//!
//! The library's decoder copies all cells into a work area of 2 to 4 times their size, and transforms all of it. The
//! code is linear over GF(2^16), so it is enough to let the library decode unit vectors, which yields the coefficients.
//! The cells are then combined in runs that fit the L1 cache.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use quick_cache::sync::Cache;
use reed_solomon_simd::engine::{DefaultEngine, Engine, tables};

/// The library codes each run of this many bytes by itself.
pub(super) const ALIGNMENT: u64 = 64;
/// A group holds the low bytes of 32 symbols, and then their high bytes.
const GROUP_BYTES: usize = ALIGNMENT as usize;
const RUN_GROUPS: usize = 128;

/// One group per missing data cell. Its symbol N is the coefficient of source N.
type Coefficients = Arc<BTreeMap<usize, Vec<u8>>>;

/// Keyed by M and the numbers of the sources. Computing the coefficients takes longer than decoding a small chunk.
static KNOWN: LazyLock<Cache<(u32, Vec<u32>), Coefficients>> = LazyLock::new(|| Cache::new(1024));

pub(super) struct Decoder<'a> {
    sources: Vec<&'a Bytes>,
    coefficients: Coefficients,
}

impl<'a> Decoder<'a> {
    /// Returns `None` if there are fewer than K cells.
    pub(super) fn new(data_count: u32, parity_count: u32, cells: &'a BTreeMap<u32, Bytes>) -> Option<Self> {
        let needed = data_count as usize;
        let unit = |one| std::array::from_fn::<u8, GROUP_BYTES, _>(|at| u8::from(at == one));
        let units = cells.keys().take(needed).enumerate().map(|(at, number)| (*number as usize, unit(at)));
        let data = units.clone().filter(|(number, _)| *number < needed);
        let parity = units.filter_map(|(number, unit)| Some((number.checked_sub(needed)?, unit)));
        let compute = || {
            reed_solomon_simd::decode(needed, parity_count as usize, data, parity)
                .map(|it| Arc::new(it.into_iter().collect()))
        };
        let numbers = Some(Vec::from_iter(cells.keys().take(needed).copied())).filter(|it| it.len() == needed)?;
        let coefficients = KNOWN.get_or_insert_with(&(parity_count, numbers), compute).ok()?;
        Some(Self { sources: cells.values().take(needed).collect(), coefficients })
    }

    /// Overwrites `cell` with the missing data cell `number`. Returns `None` unless all cells have the same length, a
    /// multiple of 64.
    pub(super) fn restore(&self, number: u32, cell: &mut [u8]) -> Option<()> {
        if !cell.len().is_multiple_of(GROUP_BYTES) || self.sources.iter().any(|source| source.len() != cell.len()) {
            return None;
        }
        let (low, high) = self.coefficients.get(&(number as usize))?.split_at_checked(GROUP_BYTES / 2)?;
        let mut terms = Vec::new();
        for ((source, low), high) in self.sources.iter().zip(low).zip(high) {
            // No coefficient is 0, because K-1 cells never determine another one.
            let logarithm = tables::get_exp_log().log.get(usize::from(u16::from_le_bytes([*low, *high])))?;
            terms.push((source.as_chunks::<GROUP_BYTES>().0.chunks(RUN_GROUPS), *logarithm));
        }
        let (engine, mut scratch) = (DefaultEngine::new(), [[0; GROUP_BYTES]; RUN_GROUPS]);
        for sum in cell.as_chunks_mut::<GROUP_BYTES>().0.chunks_mut(RUN_GROUPS) {
            let scratch = scratch.get_mut(..sum.len())?;
            for (index, (runs, logarithm)) in terms.iter_mut().enumerate() {
                let product = if index == 0 { &mut *sum } else { &mut *scratch };
                product.copy_from_slice(runs.next()?);
                engine.mul(product, *logarithm);
                if index > 0 {
                    xor(sum.as_flattened_mut(), scratch.as_flattened());
                }
            }
        }
        Some(())
    }
}

/// Uses wide integers, because a build that is optimised for size does not vectorize loops.
fn xor(sum: &mut [u8], term: &[u8]) {
    for (sum, term) in sum.as_chunks_mut().0.iter_mut().zip(term.as_chunks().0) {
        *sum = (u128::from_ne_bytes(*sum) ^ u128::from_ne_bytes(*term)).to_ne_bytes();
    }
}
