//! The randomness interface: the operating system's source, or a seeded generator for reproducible runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::rand::SecureRandom;

/// A cloneable handle to a source of random numbers.
#[derive(Clone, Debug)]
pub struct Random(Source);

#[derive(Clone, Debug)]
enum Source {
    System,
    /// The sequence of [`splitmix`]. All clones share the index of the next number.
    Seeded {
        seed: u64,
        next: Arc<AtomicU64>,
    },
}

impl Random {
    /// The operating system's source, suitable for keys.
    pub const fn system() -> Self {
        Self(Source::System)
    }

    /// A generator that returns the same numbers for the same seed. Never use it for keys.
    pub fn seeded(seed: u64) -> Self {
        Self(Source::Seeded { seed, next: Arc::default() })
    }

    /// Fills `out` with random bytes.
    ///
    /// # Panics
    /// If the operating system returns no random bytes: no key or identifier would be safe.
    pub fn fill(&self, out: &mut [u8]) {
        match &self.0 {
            Source::System => {
                aws_lc_rs::rand::SystemRandom::new().fill(out).expect("the operating system gives random bytes")
            }
            Source::Seeded { seed, next } => {
                let first = next.fetch_add(out.len().div_ceil(8) as u64, Ordering::Relaxed);
                let mut numbers = (first..).map(|index| splitmix(*seed, index).to_le_bytes());
                let (words, rest) = out.as_chunks_mut::<8>();
                words.iter_mut().zip(&mut numbers).for_each(|(word, bytes)| *word = bytes);
                rest.iter_mut().zip(numbers.flatten()).for_each(|(target, byte)| *target = byte);
            }
        }
    }

    /// `N` random bytes.
    pub fn bytes<const N: usize>(&self) -> [u8; N] {
        let mut out = [0; N];
        self.fill(&mut out);
        out
    }

    /// A random number from the whole range of `u64`.
    pub fn number(&self) -> u64 {
        u64::from_le_bytes(self.bytes())
    }

    /// A random number below `bound`; 0 if `bound` is 0. The bias is at most `bound / 2^64`.
    pub fn below(&self, bound: u64) -> u64 {
        ((u128::from(self.number()) * u128::from(bound)) >> 64) as u64
    }

    /// A random number from 0 up to, but not including, 1.
    pub fn unit(&self) -> f64 {
        (self.number() >> 11) as f64 / (1_u64 << 53) as f64
    }
}

const SPLITMIX_STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// The number at position `index` in the sequence that SplitMix64 (Steele, Lea, Flood 2014) generates from `seed`.
pub const fn splitmix(seed: u64, index: u64) -> u64 {
    mix(seed.wrapping_add(index.wrapping_mul(SPLITMIX_STEP)))
}

/// One step of SplitMix64: a bijection that spreads neighbouring numbers apart. Its values are part of the wire and
/// disk formats.
pub const fn mix(number: u64) -> u64 {
    let mut z = number.wrapping_add(SPLITMIX_STEP);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_seed_gives_the_same_random_values() {
        assert_eq!(Random::seeded(7).bytes::<24>(), Random::seeded(7).bytes::<24>());
        assert_ne!(Random::seeded(7).number(), Random::seeded(8).number());
        let random = Random::seeded(1);
        assert!((0..1000).all(|_| random.below(3) < 3 && random.unit() < 1.0));
        assert_eq!(random.below(0), 0);
    }
}
