//! Tests of erasure coding. The frozen values are a disk format (P12).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{AttemptId, Digest, Epoch};
use common::time::Clock;

use super::*;

const MIB: u64 = 1 << 20;
const CHUNK: AttemptId = AttemptId::new(Epoch::new(7), 9);

fn all_codes() -> impl Iterator<Item = Code> {
    (0..=DATA_MAX).flat_map(|data| (0..=PARITY_MAX).filter_map(move |parity| Code::new(data, parity).ok()))
}

/// Every set of `count` fragments.
fn losses(code: Code, count: u32) -> impl Iterator<Item = BTreeSet<u32>> {
    let masks = (0_u32..1 << code.width()).filter(move |mask| mask.count_ones() == count);
    masks.map(move |mask| (0..code.width()).filter(|number| mask >> number & 1 == 1).collect())
}

struct Stripe {
    reader: StripeReader,
    content: Vec<u8>,
    fragments: Vec<Bytes>,
    lost: BTreeSet<u32>,
    hung: BTreeSet<u32>,
    asked: RefCell<Vec<u32>>,
}

impl Stripe {
    fn new(code: Code, length: u64) -> Self {
        let (layout, mut content) = (Layout { code, length }, vec![0; length as usize]);
        blake3::Hasher::new().finalize_xof().fill(&mut content);
        let mut fragments = vec![Vec::new(); code.width() as usize];
        for row in layout.rows() {
            let cell = |number| {
                let range = row.content_of(number);
                let mut cell = content[range.start as usize..range.end as usize].to_vec();
                cell.resize(row.cell_bytes() as usize, 0);
                Bytes::from(cell)
            };
            let mut cells: Vec<Bytes> = (0..code.data()).map(cell).collect();
            cells.extend(code.encode(&cells).unwrap());
            fragments.iter_mut().zip(cells).for_each(|(fragment, cell)| fragment.extend_from_slice(&cell));
        }
        assert!(fragments.iter().all(|fragment| fragment.len() as u64 == layout.fragment_bytes()));
        let (patience, clock) = (Duration::from_secs(1), Clock::real());
        let reader = StripeReader { layout, avoided: BTreeSet::new(), patience, clock };
        let fragments = fragments.into_iter().map(Bytes::from).collect();
        Self { reader, content, fragments, lost: BTreeSet::new(), hung: BTreeSet::new(), asked: RefCell::default() }
    }

    /// Reads and compares `wanted`. Returns the fragments that were asked, or those that failed.
    async fn read(&mut self, mut wanted: Range<u64>) -> Result<Vec<u32>, Vec<u32>> {
        let fetch = |number: u32, range: Range<u64>| {
            assert!(range.end - range.start <= CELL_BYTES_MAX);
            self.asked.borrow_mut().push(number);
            let cell = self.fragments[number as usize].slice(range.start as usize..range.end as usize);
            let (is_lost, hangs) = (self.lost.contains(&number), self.hung.contains(&number));
            async move {
                if hangs {
                    std::future::pending::<()>().await;
                }
                if is_lost { Err(number) } else { Ok(cell) }
            }
        };
        while !wanted.is_empty() {
            let end = wanted.end.min(self.reader.layout.row_at(wanted.start).in_chunk.end);
            let read = self.reader.read(wanted.clone(), fetch).await?.concat();
            let expected = &self.content[wanted.start as usize..end as usize];
            assert!(read == expected, "{wanted:?} of {:?} without {:?}", self.reader.layout, self.lost);
            wanted.start = end;
        }
        Ok(self.asked.take())
    }
}

fn code(text: &str) -> Code {
    text.parse().unwrap()
}

#[test]
fn fragments_are_frozen() {
    let hash = |stripes: Vec<Stripe>| {
        let fragments: Vec<Bytes> = stripes.into_iter().flat_map(|stripe| stripe.fragments).collect();
        blake3::hash(&fragments.concat()).to_hex()[..16].to_owned()
    };
    let of_several_rows = ["2+1", "3+3", "4+2"].map(|text| hash(vec![Stripe::new(code(text), 4 * MIB + 1001)]));
    let of_all_codes = hash(all_codes().map(|code| Stripe::new(code, 5000)).collect());
    assert_eq!(
        format!("{} {of_all_codes}", of_several_rows.join(" ")),
        "b2c21550f9056c1e 7d9d1212f4ebf4c5 c4a0f99dda63de5d 4f8c13a43d7eae69"
    );
}

#[test]
fn fragment_ids_are_frozen() {
    for (text, number, epoch) in
        [("2+1", 0, 0x1000_0000_0000_0007), ("4+2", 5, 0x34a0_0000_0000_0007), ("16+4", 19, 0xfe60_0000_0000_0007)]
    {
        assert_eq!(Fragment { chunk: CHUNK, code: code(text), number }.id(), AttemptId::new(Epoch::new(epoch), 9));
    }
}

#[test]
fn only_fragment_ids_parse_as_fragments() {
    let fragments: Vec<Fragment> = all_codes().flat_map(|code| code.fragments(CHUNK)).collect();
    let tagged = (0..1 << 11).map(|tag| AttemptId::new(Epoch::new(tag << 53 | 7), 9));
    assert_eq!(tagged.filter_map(Fragment::from_id).collect::<Vec<_>>(), fragments);
    for fragment in fragments {
        assert_eq!((Fragment::from_id(fragment.id()), chunk_of(fragment.id())), (Some(fragment), CHUNK));
        assert!(!Fragment::fits(fragment.id()));
    }
    assert!(Fragment::fits(CHUNK) && chunk_of(CHUNK) == CHUNK);
}

#[test]
fn codes_parse_within_their_limits() {
    assert!(
        all_codes().all(|code| code.to_string().parse() == Ok(code) && v1::Code::from(code).try_into() == Ok(code))
    );
    for text in ["", "4", "4+", "+2", "+4+2", "4++2", "4+2+1", "1+1", "4+0", "2+3", "17+1", "8+5", "4294967300+2"] {
        assert_eq!(text.parse::<Code>(), Err(InvalidCode), "{text}");
    }
}

#[test]
fn labels_are_frozen() {
    let whole = Label { length: 5, file_digest: Some(Digest::new([0xab; 32])), path_hint: "/a b".to_owned() };
    let bare = Label { length: 70, file_digest: None, path_hint: String::new() };
    for (label, text) in [(whole, format!("5 {} /a b", "ab".repeat(32))), (bare, "70 - ".to_owned())] {
        assert_eq!(label.to_string(), text);
        assert_eq!(Label::parse(&text), Some(label));
    }
    for text in ["", "/a/b", "5 -", "0 - /a", "99999999999999 - /a", "5 abc /a"] {
        assert_eq!(Label::parse(text), None, "{text}");
    }
}

#[test]
fn any_k_fragments_decode() {
    for code in all_codes() {
        let Stripe { fragments, .. } = Stripe::new(code, 3000);
        // Wide codes have thousands of cases, so they are sampled.
        for lost in losses(code, code.parity()).step_by(if code.width() <= 9 { 1 } else { 97 }) {
            let cells = (0..).zip(fragments.clone()).filter(|(number, _)| !lost.contains(number)).collect();
            assert_eq!(code.decode(&cells).unwrap(), fragments[..code.data() as usize], "{code} without {lost:?}");
        }
    }
}

#[test]
fn too_few_or_uneven_cells_are_refused() {
    let cases: [&[(u32, usize)]; 7] = [
        &[],
        &[(0, 64)],
        &[(2, 64)],
        &[(0, 64), (3, 64)],
        &[(0, 64), (1, 128)],
        &[(0, 64), (2, 128)],
        &[(0, 66), (2, 66)],
    ];
    let cell = |length| Bytes::from(vec![1; length]);
    for case in cases {
        let cells: BTreeMap<_, _> = case.iter().map(|(number, length)| (*number, cell(*length))).collect();
        assert_eq!(code("2+1").decode(&cells), None, "{case:?}");
    }
    for cells in [vec![cell(64)], vec![cell(64), cell(128)], vec![cell(66), cell(66)]] {
        assert_eq!(code("2+1").encode(&cells), None);
    }
}

#[tokio::test]
async fn short_chunks_survive_every_loss_of_m_fragments() {
    for length in [1, 2, 63, 64, 65, 255, 256, 257, 70_001] {
        let mut stripe = Stripe::new(code("4+2"), length);
        for lost in losses(code("4+2"), 2) {
            stripe.lost = lost;
            stripe.read(0..length).await.unwrap();
        }
    }
}

#[tokio::test]
async fn ranges_at_the_edges_of_cells_and_rows_are_exact() {
    let mut stripe = Stripe::new(code("2+1"), 2 * MIB + 201);
    let edges = [1, MIB, 2 * MIB, 2 * MIB + 128, 2 * MIB + 200].map(|edge| [edge - 1, edge, edge + 1]).concat();
    for lost in losses(code("2+1"), 1) {
        stripe.lost = lost;
        for (start, end) in edges.iter().flat_map(|start| edges.iter().map(move |end| (*start, *end))) {
            stripe.read(start..end).await.unwrap();
        }
    }
}

#[tokio::test]
async fn healthy_read_asks_only_the_fragments_that_hold_the_range() {
    let mut stripe = Stripe::new(code("4+2"), 4096);
    assert_eq!(stripe.read(0..4096).await, Ok(vec![0, 1, 2, 3]));
    assert_eq!(stripe.read(2048..2049).await, Ok(vec![2]));
}

#[tokio::test(start_paused = true)]
async fn hung_and_lost_fragments_are_asked_once() {
    let mut stripe = Stripe { hung: [1].into(), lost: [4].into(), ..Stripe::new(code("4+2"), 4096) };
    assert_eq!(stripe.read(0..4096).await, Ok(vec![0, 1, 2, 3, 4, 5]));
    assert_eq!(stripe.read(0..4096).await, Ok(vec![0, 2, 3, 5]));
}

#[tokio::test]
async fn loss_of_more_than_m_fragments_fails_only_their_ranges() {
    let mut stripe = Stripe { lost: [0, 3, 5].into(), ..Stripe::new(code("4+2"), 4096) };
    assert_eq!(stripe.read(0..4096).await, Err(vec![0, 3, 5]));
    stripe.read(1024..3072).await.unwrap();
}
