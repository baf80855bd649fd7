//! Downloads of coded chunks. Nodes 1 to 6 hold the fragments of a 4+2 code, and node 7 is listed as a decoding node.

use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use client::download::{ByteRange, DownloadOptions, DownloadReport, Sink};
use client::{Client, Error};
use dbfs_tests::eventually;
use proto::erasure::{Code, Layout};

use crate::fake::Fake;
use crate::fake::data::GetFault;
use crate::{content, path, store};

const MIB: usize = 1 << 20;
/// A chunk of two rows, and one with small fragments.
const LENGTH: usize = 8 * MIB + 300_001;

struct Coded {
    fake: Fake,
    client: Client,
    bytes: Vec<u8>,
}

impl Coded {
    async fn start(length: usize) -> Self {
        let (fake, code, bytes) = (Fake::start(1, 7).await, Code::new(4, 2).unwrap(), content(length, 5));
        fake.world.state().chunk_bytes = 8 << 20;
        let client = fake.client().await;
        store(&client, "/me/f", &bytes).await;
        let placed = client.files().placement(&path("/me/f"), None).await.unwrap().chunks;
        for (placed, chunk) in placed.iter().zip(bytes.chunks(8 * MIB)) {
            let mut rows = Vec::new();
            for row in (Layout { code, length: chunk.len() as u64 }).rows() {
                let mut padded = chunk[row.in_chunk.start as usize..row.in_chunk.end as usize].to_vec();
                padded.resize(4 * row.cell_bytes() as usize, 0);
                let data: Vec<Bytes> = padded.chunks(padded.len() / 4).map(Bytes::copy_from_slice).collect();
                rows.push([data.clone(), code.encode(&data).unwrap()].concat());
            }
            for (number, fragment) in code.fragments(placed.attempt).enumerate() {
                let cells: Vec<&[u8]> = rows.iter().map(|row| &row[number][..]).collect();
                fake.nodes[number].add_chunk(fragment.id(), cells.concat().into());
            }
            fake.nodes[6].add_chunk(placed.attempt, chunk.to_vec().into());
        }
        fake.world.state().code = Some(code);
        Self { client: fake.client().await, fake, bytes }
    }

    /// Downloads the file and compares it.
    async fn download(&self) -> Result<DownloadReport, Error> {
        let target = self.fake.directory.path().join("got");
        let report = self.client.download(&path("/me/f"), Sink::file(&target), Default::default()).await?;
        assert!(report.digest_verified && std::fs::read(&target).unwrap() == self.bytes);
        std::fs::remove_file(target).unwrap();
        Ok(report)
    }

    fn decoded_by_node(&self) -> bool {
        self.fake.nodes[6].gets.load(SeqCst) > 0
    }
}

#[tokio::test]
async fn files_and_ranges_are_read_directly_with_up_to_two_nodes_down() {
    let coded = Coded::start(LENGTH).await;
    let target = coded.fake.directory.path().join("range");
    for down in [None, Some(1), Some(3)] {
        down.into_iter().for_each(|node: usize| coded.fake.nodes[node].down.store(true, SeqCst));
        coded.download().await.unwrap();
        for (first, last) in [(0, 0), (MIB - 1, MIB), (MIB, 2 * MIB), (70_001, 5 * MIB), (8 * MIB - 3, LENGTH - 2)] {
            let range = Some(ByteRange::Between(first as u64, last as u64));
            let options = DownloadOptions { range, ..DownloadOptions::default() };
            coded.client.download(&path("/me/f"), Sink::file(&target), options).await.unwrap();
            assert!(std::fs::read(&target).unwrap() == coded.bytes[first..=last], "{first}-{last}");
        }
    }
    assert!(!coded.decoded_by_node());
}

#[tokio::test]
async fn corrupt_and_missing_fragments_are_reported() {
    let coded = Coded::start(LENGTH).await;
    coded.fake.nodes[0].wipe();
    *coded.fake.nodes[2].get_fault.lock() = Some(GetFault::FlipByte);
    let bad = coded.download().await.unwrap().bad;
    assert!(!bad.is_empty() && bad.iter().all(|copy| [1, 3].contains(&copy.node.get())), "{bad:?}");
    eventually("the reports", async || coded.fake.world.state().reported.len() == bad.len()).await;
    assert!(!coded.decoded_by_node());
}

#[tokio::test]
async fn hung_node_is_not_asked_for_every_row() {
    let coded = Coded::start(8 * MIB).await;
    let node = &coded.fake.nodes[1];
    node.hangs.store(true, SeqCst);
    node.connections.store(0, SeqCst);
    for _ in 0..3 {
        coded.download().await.unwrap();
    }
    assert!((1..6).contains(&node.connections.load(SeqCst)) && !coded.decoded_by_node());
}

#[tokio::test]
async fn expired_grants_are_renewed() {
    let coded = Coded::start(300_001).await;
    // The seven grants of the next manifest count as expired.
    let issued = coded.fake.world.state().grant_number;
    coded.fake.world.state().grants_valid_from = issued + 8;
    assert!(coded.download().await.unwrap().bad.is_empty());
    assert!(coded.fake.nodes[0].gets.load(SeqCst) > 1 && !coded.decoded_by_node());
}

#[tokio::test]
async fn decoding_node_serves_if_the_direct_read_fails() {
    for (fault, nodes) in [(GetFault::FlipByte, 3), (GetFault::KeyUnknown, 3), (GetFault::OtherContent, 6)] {
        let coded = Coded::start(300_001).await;
        coded.fake.nodes[..nodes].iter().for_each(|node| *node.get_fault.lock() = Some(fault));
        coded.download().await.unwrap();
        assert!(coded.decoded_by_node());
        coded.fake.nodes[6].wipe();
        assert!(matches!(coded.download().await, Err(Error::ChunkNotReadable { .. })));
    }
}

#[tokio::test]
async fn placement_lists_fragments_and_no_decoding_node() {
    let coded = Coded::start(300_001).await;
    let placement = coded.client.files().placement(&path("/me/f"), None).await.unwrap();
    let chunk = &placement.chunks[0];
    assert_eq!(chunk.copies, []);
    assert_eq!(chunk.erasure.unwrap().to_string(), "4+2");
    assert!(chunk.fragments.iter().map(|fragment| (fragment.number, fragment.copy.node.get())).eq((0..6).zip(1..)));
}
