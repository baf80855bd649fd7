//! Tests of the client's operations against in-process fake servers, which inject the faults that each test requests.

#![allow(missing_docs, clippy::unwrap_used, clippy::indexing_slicing, clippy::result_large_err, reason = "tests")]

extern crate dbfs_client as client;

mod access;
mod apply;
mod broken_links;
mod buckets;
mod certainty;
mod commands;
mod conflicts;
mod copies;
mod download;
mod drafts;
mod erasure;
mod fake;
mod many_files;
mod memory;
mod names;
mod outputs;
mod patches;
mod purposes;
mod readers;
mod replication;
mod resume;
mod sinks;
mod small_files;
mod sources;
mod sparse;
mod streams;
mod targets;
mod text_input;
mod upload;
mod user;
mod versions;

use client::upload::{Source, UploadOptions, UploadReceipt};
use client::{Client, Error};
use common::ids::Digest;
use common::path::RemotePath;

/// The size of a chunk, unless a test sets another.
const CHUNK: usize = 2 << 20;

fn path(text: &str) -> RemotePath {
    text.parse().unwrap()
}

/// Pseudo-random bytes, which do not repeat within a file of test length.
fn content(length: usize, seed: u64) -> Vec<u8> {
    let random = common::random::Random::seeded(seed);
    let mut bytes = vec![0; length];
    random.fill(&mut bytes);
    bytes
}

fn digest(bytes: &[u8]) -> Digest {
    Digest::new(*blake3::hash(bytes).as_bytes())
}

/// Uploads `bytes` to `/me/f`.
async fn put(client: &Client, bytes: &[u8], options: UploadOptions) -> Result<UploadReceipt, Error> {
    client.upload(Source::bytes(bytes.to_vec()), &path("/me/f"), options).await
}

/// Uploads `bytes` to `to`, which must succeed.
async fn store(client: &Client, to: &str, bytes: &[u8]) -> UploadReceipt {
    client.upload(Source::bytes(bytes.to_vec()), &path(to), UploadOptions::default()).await.unwrap()
}

/// Checks `condition` whenever the other tasks have had a turn. Unlike `eventually`, it thus sees brief states.
async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        tokio::task::yield_now().await;
    }
}
