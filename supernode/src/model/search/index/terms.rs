//! The terms of the inverted index: sequences of one to three bytes of a name's base letters, as in Russ Cox's code
//! search.
//!
//! Each bucket has its own terms, so that other users' names affect neither the pagination of a search nor its cost
//! (P9).

use std::fmt::Write;

use common::ids::BucketId;

use crate::core::folding::base_letters;

const GRAM_BYTES_MAX: usize = 3;
/// Maximum number of terms in a query. Further terms would exclude few additional blocks.
const QUERY_TERMS_MAX: usize = 32;

/// The terms of a document with these `names`.
pub(super) fn of_names(bucket: BucketId, names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| base_letters(name)).collect();
    let grams = names.iter().flat_map(|name| (1..=GRAM_BYTES_MAX).flat_map(|bytes| name.as_bytes().windows(bytes)));
    encode_terms(bucket, grams, usize::MAX)
}

/// A query for the documents with names whose base letters contain all of `texts`.
pub(super) fn of_query(bucket: BucketId, texts: &[String]) -> String {
    let grams = texts.iter().flat_map(|text| text.as_bytes().windows(text.len().clamp(1, GRAM_BYTES_MAX)));
    encode_terms(bucket, grams, QUERY_TERMS_MAX)
}

/// Encodes each distinct n-gram as an alphanumeric word, which has no special meaning in FTS5.
fn encode_terms<'a>(bucket: BucketId, grams: impl Iterator<Item = &'a [u8]>, terms_max: usize) -> String {
    let number = |gram: &[u8]| gram.iter().fold(0, |number, byte| number << 8 | u32::from(*byte));
    let mut numbers: Vec<u32> = grams.map(number).collect();
    numbers.sort_unstable();
    numbers.dedup();
    let mut terms = String::new();
    for number in numbers.into_iter().take(terms_max) {
        write!(terms, "{}x{number:x} ", bucket.get()).expect("a string takes any text");
    }
    terms
}
