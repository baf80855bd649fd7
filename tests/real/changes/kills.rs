//! Kills supernodes while clients write, readers follow the feed, and a webhook receives it.

use std::collections::BTreeSet;
use std::sync::Arc;

use client::Client;
use client::names::DeleteOptions;
use client::upload::{Source, UploadOptions};
use common::path::RemotePath;
use common::random::Random;
use common::shutdown::Shutdown;
use dbfs_tests::{Installation, Shape, until};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::mirror::Mirror;
use super::readers::{EventStream, Follower};
use super::{read_changes, take_cursor, text, without_cursors};
use crate::clients::connect;
use crate::gateway::web::Web;
use crate::mount::driver::block_on;
use crate::settings::SMALL_SEGMENTS;
use crate::webhooks::receiver::Receiver;

const UPLOADS_PER_PHASE: usize = 12;
const END: &str = "/admin/end";

/// Uploads, moves and deletes until it is dropped or stopped. Any request may fail.
struct Writers {
    /// The keys of the acknowledged uploads.
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    stop: Shutdown,
    tasks: tokio::task::JoinSet<()>,
}

impl Writers {
    fn start(client: &Client) -> Self {
        let mut writers = Self { acknowledged: Arc::default(), stop: Shutdown::new(), tasks: Default::default() };
        let runtime = block_on(async { Handle::current() });
        for writer in 0..2 {
            let work = write(client.clone(), writer, writers.stop.clone(), Arc::clone(&writers.acknowledged));
            writers.tasks.spawn_on(work, &runtime);
        }
        writers
    }

    fn wait_for_uploads(&self) {
        let wanted = self.acknowledged.lock().len() + UPLOADS_PER_PHASE;
        until("more uploads", || self.acknowledged.lock().len() >= wanted);
    }

    fn stop(self) -> BTreeSet<String> {
        self.stop.trigger();
        block_on(self.tasks.join_all());
        self.acknowledged.lock().clone()
    }
}

async fn write(client: Client, writer: u64, stop: Shutdown, acknowledged: Arc<Mutex<BTreeSet<String>>>) {
    let random = Random::seeded(dbfs_tests::seed(1).wrapping_add(writer));
    let path = |key: &str| format!("/admin/{key}").parse::<RemotePath>().unwrap();
    let directory = || format!("d{}", random.below(6));
    for number in (0_u64..).take_while(|_| !stop.is_triggered()) {
        let key = format!("{}/{writer}-{number}", directory());
        let file = path(&key);
        let source = Source::bytes(vec![1; if number.is_multiple_of(4) { 20_000 } else { 20 }]);
        if Box::pin(client.upload(source, &file, UploadOptions::default())).await.is_ok() {
            acknowledged.lock().insert(key);
        }
        let recursive = DeleteOptions { recursive: true, ..DeleteOptions::default() };
        match random.below(10) {
            0 => drop(client.rename(&file, &path("replaced"), true).await),
            1 | 2 => drop(client.rename(&path(&directory()), &path(&directory()), false).await),
            3 => drop(client.delete(&file, DeleteOptions::default()).await),
            4 => drop(client.delete(&path(&directory()), recursive).await),
            _ => {}
        }
    }
}

#[test]
fn listing_plus_feed_equals_the_final_listing_and_a_webhook_gets_every_upload() {
    let shape = Shape { supernodes: 3, clusters: 1, nodes: 1 };
    let mut installation = Installation::start_with_gateways(shape, 1, SMALL_SEGMENTS);
    let caller = installation.caller();
    let receiver = Receiver::start();
    receiver.subscribe(&installation, "admin");
    let web = Web::new(&installation.gateway_url(0)).with_key(&caller.run(["key", "create", "--json"]).ok().json());
    let start = take_cursor(&caller, "/admin");
    let follower = Follower::start(caller.command(), "/admin");
    let mut stream = EventStream::open(&web, "path=/admin").unwrap();
    let streamed = std::thread::spawn(move || stream.changes_until(END));
    let client = block_on(connect(&installation));
    let writers = Writers::start(&client);

    let mut listings = vec![(start.clone(), Mirror::default())];
    for _ in 0..2 {
        writers.wait_for_uploads();
        listings.push((take_cursor(&caller, "/admin"), Mirror::list(&client, "/admin")));
        let leader = installation.leader_of("names");
        installation.process(&leader).kill();
        writers.wait_for_uploads();
        installation.start_missing();
    }
    for name in ["supernode-1", "supernode-2", "supernode-3"] {
        installation.process(name).kill();
    }
    // The outage outlasts the retries of a single call.
    assert!(block_on(client.change_cursor(&END.parse().unwrap())).is_err());
    installation.start_missing();
    writers.wait_for_uploads();
    let acknowledged = writers.stop();
    caller.run(["mkdir", END]).ok();

    for (cursor, listing) in listings {
        // An upload with an unknown outcome may still appear between the two reads.
        until("the replay to equal the listing", || {
            let mut replayed = listing.clone();
            replayed.apply(&read_changes(&caller, "/admin", &cursor));
            let listed = Mirror::list(&client, "/admin");
            if replayed == listed { Ok(()) } else { Err([replayed, listed]) }
        });
    }
    let followed = [follower.changes_until(END), streamed.join().unwrap()];
    let all = without_cursors(read_changes(&caller, "/admin", &start));
    for seen in followed {
        assert!(all.starts_with(&without_cursors(seen)), "a reader has missed, repeated or reordered a change");
    }
    let created = all.iter().filter(|change| change["kind"] == "created" && change["directory"] == false);
    assert!(acknowledged.is_subset(&created.map(|change| text(change, "key").to_owned()).collect()));
    until("the webhook to receive every upload", || {
        let missing = &acknowledged - &receiver.created_keys();
        if missing.is_empty() { Ok(()) } else { Err(missing) }
    });
}
