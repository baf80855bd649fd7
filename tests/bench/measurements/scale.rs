//! Measures servers with very many names or chunks.

use std::num::NonZeroU32;
use std::time::Duration;

use client::Client;
use client::names::{BrowseOptions, ListOptions, ListOrder, SearchOptions, SearchQuery};
use common::path::RemotePath;
use common::time::Clock;
use dbfs_tests::{Installation, Shape, is_ready, until, within};

use crate::clients::connect;
use crate::servers::resident_bytes;
use crate::timing::{fill, latency, store};

/// Kills a process, runs `meanwhile`, restarts the process, and prints the time until it is ready.
fn restart(installation: &mut Installation, name: &str, meanwhile: impl FnOnce()) {
    installation.process(name).kill();
    meanwhile();
    let clock = Clock::real();
    let begun = clock.now();
    installation.restart(name, &[]);
    let address = &installation.process(name).metrics;
    until("the restarted process to be ready", || is_ready(address));
    println!("ready {:.2?} after a restart", clock.now().since(begun));
}

fn print_memory(installation: &mut Installation, name: &str) {
    println!("{} MiB resident", resident_bytes(installation.process(name).pid.unwrap()) >> 20);
}

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
pub(crate) async fn measure_million_chunks() {
    let mut installation = Installation::start(Shape::SMALLEST);
    let client = &connect(&installation).await;
    let path = |number: usize| format!("/admin/{}/{number}", number / 1000).parse().unwrap();
    fill(1_000_000, async |number| store(client, &path(number), 1024).await).await;
    print_memory(&mut installation, "alpha-1");
    for _ in 0..3 {
        restart(&mut installation, "alpha-1", || ());
        Clock::real().sleep(Duration::from_secs(20)).await;
        print_memory(&mut installation, "alpha-1");
        let metrics = installation.metrics("alpha-1");
        let inventories = metrics.lines().filter(|line| line.contains("ReportInventory") && !line.contains("_bucket"));
        inventories.for_each(|line| println!("{line}"));
    }
}

/// Creates `NAMES` files, 1000 per directory, by copying the rows of the only existing file. This takes 1 % of the time
/// of real uploads, but the files have no content and serve only metadata reads. `/admin/large` gets 100,000 more.
const GENERATE: &str = "
BEGIN;
CREATE TEMP VIEW numbers AS WITH RECURSIVE all_(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM all_ LIMIT NAMES) SELECT n FROM all_;
CREATE TEMP TABLE first AS SELECT * FROM versions;
INSERT INTO directories SELECT 1000 + n / 1000, bucket_id, directory_id, format('%05d', n / 1000), 0, x'', 1000, 0, 20, 1
    FROM buckets, numbers WHERE n % 1000 = 0;
INSERT INTO versions SELECT 1000000 + n, state, bucket_id, user_id, cluster, size_bytes, digest, modified_wall_millis, metadata, 0
    FROM first, numbers;
INSERT INTO files SELECT 1000 + n / 1000, format('IMG_%08d.jpg', n), 1000000 + n FROM numbers;
INSERT INTO directories SELECT 999, bucket_id, directory_id, 'large', 0, x'', 100000, 0, 20, 1 FROM buckets;
INSERT INTO files SELECT 999, format('Scan %d.pdf', n), 1000000 + n * 7919 % NAMES FROM numbers LIMIT 100000;
COMMIT;
";

/// Starts an installation with the files of [`GENERATE`], and waits for its search index.
pub(crate) async fn start_with_names(names: &str) -> Installation {
    start_with_rows(&GENERATE.replace("NAMES", names)).await
}

/// Starts an installation with one file, runs the SQL `script` on its tables, and waits for its search index.
pub(crate) async fn start_with_rows(script: &str) -> Installation {
    let mut installation = Installation::start(Shape::SMALLEST);
    let clock = Clock::real();
    let name = &installation.processes[0].name.clone();
    let has_index = |it: &Installation| (it.metric(name, "dbfs_search_index_ready") > 0.0).then_some(());
    until("the index", || has_index(&installation));
    let (client, first) = (connect(&installation).await, "/admin/zebra".parse().unwrap());
    store(&client, &first, 1).await;
    // The script copies this file's row. After a kill, the row could be only in the log.
    installation.terminate(name);
    let files = walkdir::WalkDir::new(installation.data().join(name)).into_iter().flatten();
    let is_state = |name: &str| name.starts_with("state-") && name.ends_with(".db");
    let state = files.into_iter().find(|file| file.file_name().to_str().is_some_and(is_state)).unwrap().into_path();
    restart(&mut installation, name, || {
        let tables = consensus::derived::open_writer(&state, &common::encryption::Cipher::NONE).unwrap();
        assert_eq!(tables.query_row("SELECT count(*) FROM versions", [], |row| row.get(0)), Ok(1));
        tables.execute_batch(script).unwrap();
    });
    let begun = clock.now();
    within(Duration::from_secs(600), "the index", || has_index(&installation));
    let sizes = [state.with_file_name("search.db"), state].map(|file| file.metadata().unwrap().len() >> 20);
    println!("index built in {:.1?}; MiB of index and tables: {sizes:?}", clock.now().since(begun));
    installation
}

#[tokio::main(flavor = "multi_thread", worker_threads = 1)]
pub(crate) async fn measure_ten_million_names() {
    for names in ["1000000", "10000000"] {
        println!("{names} names");
        let mut installation = start_with_names(names).await;
        let name = &installation.processes[0].name.clone();
        measure_reads(&connect(&installation).await).await;
        measure_browsing(&connect(&installation).await).await;
        print_memory(&mut installation, name);
        restart(&mut installation, name, || ());
    }
}

async fn measure_reads(client: &Client) {
    for pattern in ["zebra", "z", "none", "0765432", "4711", "471", ".jpg", "IMG_009*7.jpg"] {
        let query = SearchQuery {
            pattern: pattern.to_owned(),
            page_entries_max: NonZeroU32::new(100),
            ..SearchQuery::default()
        };
        print_median(&format!("first 100 files with {pattern}"), async || {
            let (mut pages, mut found) = (client.search(&RemotePath::root(), query.clone()), 0);
            while found < 100
                && let Some(page) = pages.next_page().await.unwrap()
            {
                found += page.len();
            }
        })
        .await;
    }
    print_median("a directory of 1000 names", async || {
        client.list(&"/admin/00765".parse().unwrap(), ListOptions::default()).all().await.unwrap();
    })
    .await;
    for count in [1, 100] {
        print_median(&format!("{count} pages of 1000 names"), async || {
            let mut pages = client.list(&RemotePath::root(), ListOptions { recursive: true, ..ListOptions::default() });
            for _ in 0..count {
                pages.next_page().await.unwrap();
            }
        })
        .await;
    }
}

/// Measures the requests of the console.
async fn measure_browsing(client: &Client) {
    let (page_entries_max, mut loose) = (NonZeroU32::new(100), SearchOptions::default());
    (loose.ignore_case, loose.words, loose.directories, loose.details) = (true, true, true, true);
    for pattern in ["ZEBRA", "no such name", "JPG 0765432", "img 4711", "img 471", "*.JPG"] {
        let query = SearchQuery { pattern: pattern.to_owned(), page_entries_max, ..SearchQuery::default() };
        print_median(&format!("first 100 entries with -iwd {pattern}"), async || {
            let mut pages = client.files().search_with(&RemotePath::root(), query.clone(), loose.clone());
            let mut found = 0;
            while found < 100
                && let Some(page) = pages.next_page().await.unwrap()
            {
                found += page.len();
            }
        })
        .await;
    }
    for order in [ListOrder::Name, ListOrder::Size, ListOrder::Modified] {
        let mut sorted = BrowseOptions::default();
        (sorted.order, sorted.descending, sorted.details) = (Some(order), true, true);
        print_median(&format!("first 1000 of 100,000 files by {order:?}"), async || {
            let mut pages = client.files().browse(&"/admin/large".parse().unwrap(), ListOptions::default(), sorted);
            pages.next_page().await.unwrap();
            assert_eq!(pages.total(), Some(100_000));
        })
        .await;
    }
}

async fn print_median(what: &str, work: impl AsyncFn()) {
    println!("{what:40} {:.1} ms", latency(9, async |_| work().await).await.p50);
}
