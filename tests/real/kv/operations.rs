//! The operations of a healthy store return the same results as an in-memory model, and refuse bad input.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use client::kv::{BATCH_BYTES_MAX, Batch, KEY_BYTES_MAX, OPERATIONS_MAX, Store, VALUE_BYTES_MAX};
use common::random::Random;
use dbfs_tests::{Installation, eventually};
use futures::TryStreamExt;
use futures::future::join_all;
use proto::kv::v1::operation::Change;

use super::direct::{DirectClient, Mode, operation, put};
use super::setup::{open_store, start_with_store, wait_for};

const KEYS: u64 = 10_000;
const OPERATIONS: u64 = 10_000;
const WORKERS: u64 = 100;
const HOUR: Duration = Duration::from_secs(3600);

type Model = BTreeMap<Bytes, Bytes>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "soak"]
async fn ten_thousand_mixed_operations_match_a_model() {
    let random = Random::seeded(dbfs_tests::seed(1));
    let installation = start_with_store(3, &[]);
    let store = open_store(&installation, "data").await;
    let workers = (0..WORKERS).map(|worker| load_and_operate(&store, worker, Random::seeded(random.number())));
    let model: Model = join_all(workers).await.into_iter().flatten().collect();

    assert_eq!(store.count().await.unwrap(), model.len() as u64);
    for prefix in ["", "7-", "7-1", "none"] {
        let expected = model.clone().into_iter().filter(|(key, _)| key.starts_with(prefix.as_bytes()));
        assert!(scan(&store, prefix).await.into_iter().eq(expected), "the scan of {prefix:?} differs from the model");
    }
    let bytes: usize = model.iter().map(|(key, value)| key.len() + value.len()).sum();
    wait_for(&installation, "data", "the totals", |info| info["keys"] == model.len() && info["bytes"] == bytes);
}

/// Each worker has its own keys, so its model needs no lock.
async fn load_and_operate(store: &Store, worker: u64, random: Random) -> Model {
    let key = |number: u64| Bytes::from(format!("{worker}-{number}"));
    let value = || Bytes::copy_from_slice(&random.bytes::<200>()[..random.below(200) as usize]);
    let mut model: Model = (0..KEYS / WORKERS).map(|number| (key(number), value())).collect();
    for (key, value) in &model {
        store.put(key, value).await.unwrap();
    }
    for _ in 0..OPERATIONS / WORKERS {
        let (any, percent) = (key(random.below(KEYS / WORKERS)), random.below(100));
        if percent < 15 {
            let value = value();
            store.put(&any, &value).await.unwrap();
            model.insert(any, value);
        } else if percent < 50 {
            assert_eq!(store.delete(&any).await.unwrap(), model.remove(&any).is_some(), "{any:?}");
        } else {
            // The last candidate was never written. The other missing keys were deleted.
            let candidates = (0..=KEYS / WORKERS).map(key).filter(|key| model.contains_key(key) == (percent < 90));
            let candidates: Vec<Bytes> = candidates.collect();
            let key = &candidates[random.below(candidates.len() as u64) as usize];
            assert_eq!(store.get(key).await.unwrap().as_ref(), model.get(key), "{key:?}");
        }
    }
    model
}

async fn scan(store: &Store, prefix: &str) -> Vec<(Bytes, Bytes)> {
    store.scan(prefix).map_ok(|entry| (entry.key, entry.value)).try_collect().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conditions_expiry_and_limits_are_enforced() {
    let installation = start_with_store(2, &[]);
    let store = open_store(&installation, "data").await;
    keys_expire(&installation, &store).await;
    one_of_many_swaps_wins(&store).await;
    batches_are_atomic(&store).await;
    requests_at_the_limits_work(&store).await;
    nodes_refuse_bad_requests(&DirectClient::connect(&installation, "data").await, &store).await;
    a_quota_refuses_only_growth(&installation).await;
    commands_read_and_write(&installation);
}

async fn keys_expire(installation: &Installation, store: &Store) {
    for key in ["lasting", "shortened", "persisted", "overwritten"] {
        store.put_with_ttl(key, "v", HOUR).await.unwrap();
    }
    let soon = Duration::from_millis(300);
    store.put_with_ttl("brief", "v", soon).await.unwrap();
    assert!(store.expire("shortened", Some(soon)).await.unwrap());
    assert!(store.expire("persisted", None).await.unwrap());
    assert!(!store.expire("missing", Some(HOUR)).await.unwrap());
    store.put("overwritten", "w").await.unwrap();
    eventually("the keys to expire", async || store.count().await.unwrap() == 3).await;
    let keys: Vec<Bytes> = scan(store, "").await.into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, ["lasting", "overwritten", "persisted"]);
    assert_eq!((store.get("brief").await.unwrap(), store.ttl("shortened").await.unwrap()), (None, None));
    assert!((HOUR / 2..=HOUR).contains(&store.ttl("lasting").await.unwrap().unwrap().unwrap()));
    assert_eq!(store.ttl("persisted").await.unwrap(), Some(None));
    assert_eq!(store.ttl("overwritten").await.unwrap(), Some(None));

    // No client reads this key again, so only the background removal can free its space.
    store.put_with_ttl("forgotten", "v", HOUR).await.unwrap();
    wait_for(installation, "data", "the new key to be counted", |info| info["keys"] == 4);
    store.expire("forgotten", Some(soon)).await.unwrap();
    wait_for(installation, "data", "the expired key to be removed", |info| info["keys"] == 3);
}

async fn one_of_many_swaps_wins(store: &Store) {
    let mut current: Option<Bytes> = None;
    for round in 0..3 {
        let values: Vec<String> = (0..16).map(|rival| format!("{round}-{rival}")).collect();
        let swaps = join_all(values.iter().map(|value| store.compare_and_set("lock", current.as_deref(), value))).await;
        let winners: Vec<_> = values.iter().zip(swaps).filter(|(_, won)| *won.as_ref().unwrap()).collect();
        assert_eq!(winners.len(), 1, "{winners:?}");
        current = store.get("lock").await.unwrap();
        assert_eq!(current.as_deref(), Some(winners[0].0.as_bytes()));
    }
}

async fn batches_are_atomic(store: &Store) {
    let transfer = || Batch::new().increment("{bank}a", -1).increment("{bank}b", 1);
    let balances = async || {
        let results = store.batch(Batch::new().get("{bank}a").get("{bank}b")).await.unwrap().results;
        let number = |value: &Bytes| str::from_utf8(value).unwrap().parse::<i64>().unwrap();
        [0, 1].map(|at| results[at].value.as_ref().map_or(0, number))
    };
    let rounds = (0..8).map(async |_| {
        for _ in 0..10 {
            assert!(store.batch(transfer()).await.unwrap().applied);
            assert_eq!(balances().await.iter().sum::<i64>(), 0, "a read saw half of a batch");
        }
    });
    join_all(rounds).await;

    assert!(!store.batch(transfer().require("{bank}missing", Some(b"v"))).await.unwrap().applied);
    let refused = [
        (transfer().put("{bank}c", "text").increment("{bank}c", 1), "E_KV_NOT_A_NUMBER"),
        (transfer().increment("{bank}b", i64::MAX), "E_KV_OVERFLOW"),
        (transfer().put("elsewhere", "v"), "E_KV_CROSS_SLOT"),
    ];
    for (batch, code) in refused {
        assert_eq!(store.batch(batch).await.unwrap_err().code(), code);
    }
    assert_eq!((balances().await, store.get("{bank}c").await.unwrap()), ([-80, 80], None));
}

async fn requests_at_the_limits_work(store: &Store) {
    let (key, value) = (vec![0xff; KEY_BYTES_MAX], vec![0; VALUE_BYTES_MAX]);
    store.put(&key, &value).await.unwrap();
    store.put("large", &value).await.unwrap();
    assert!(store.get(&key).await.unwrap().unwrap() == value);
    let bytes = BATCH_BYTES_MAX / OPERATIONS_MAX - "{many}999".len();
    let puts = (0..OPERATIONS_MAX).fold(Batch::new(), |batch, at| batch.put(format!("{{many}}{at}"), &value[..bytes]));
    assert!(store.batch(puts).await.unwrap().applied);
    assert_eq!(scan(store, "{many}").await.len(), OPERATIONS_MAX);
    // Together, these values exceed the limit of one reply.
    for read in join_all((0..20).map(|_| store.get("large"))).await {
        assert!(read.unwrap().unwrap() == value);
    }
    let too_many_values = (0..9).fold(Batch::new(), |batch, _| batch.get(&key));
    assert_eq!(store.batch(too_many_values).await.unwrap_err().code(), "E_TOO_LARGE");
}

/// Sends bad requests directly to the nodes, because the client library would refuse to send them.
async fn nodes_refuse_bad_requests(direct: &DirectClient, store: &Store) {
    let (before, largest) = (store.count().await.unwrap(), Bytes::from(vec![0; VALUE_BYTES_MAX]));
    let requests = [
        (vec![], "E_INVALID"),
        (vec![put(&"k".repeat(KEY_BYTES_MAX + 1), "v")], "E_TOO_LARGE"),
        (vec![put("k", vec![0; VALUE_BYTES_MAX + 1])], "E_TOO_LARGE"),
        (vec![put("k", "v"); OPERATIONS_MAX + 1], "E_TOO_MANY"),
        (vec![put("k", largest.clone()); 8], "E_TOO_LARGE"),
        (vec![put("k", largest); 9], "E_TOO_LARGE"),
        (vec![put("k", "v"), put("other", "v")], "E_KV_CROSS_SLOT"),
        (vec![operation("k", Some(Change::IncrementFloat(f64::NAN)))], "E_INVALID"),
    ];
    for (number, (operations, code)) in requests.into_iter().enumerate() {
        let id = Some(direct.new_write_id().await);
        let error = direct.execute("alpha-1", Mode::Forward, operations, id).await.unwrap_err();
        assert_eq!(error.code, code, "request {number}: {error}");
    }
    let without_id = direct.execute("alpha-1", Mode::Forward, vec![put("k", "v")], None).await;
    assert_eq!(without_id.unwrap_err().code, "E_KEY");
    assert_eq!(store.count().await.unwrap(), before);
}

async fn a_quota_refuses_only_growth(installation: &Installation) {
    installation.run(["kv", "create", "small", "--shards", "1", "--replicas", "3", "--quota", "4KiB"]).ok();
    let (store, value) = (open_store(installation, "small").await, [0; 1023]);
    for key in ["a", "b", "c", "d"] {
        store.put(key, value).await.unwrap();
    }
    assert_eq!(store.put("e", "").await.unwrap_err().code(), "E_QUOTA");
    assert_eq!(installation.run(["kv", "put", "small", "e", "v"]).code, 7);
    store.put("a", value).await.unwrap();
    assert!(store.delete("a").await.unwrap());
    store.put("e", value).await.unwrap();
    // Concurrent calls share a request. The refusal of one call must not affect the others.
    let (refused, kept) = (["f", "g", "h"].map(|key| store.put(key, value)), store.put("b", value));
    let (refused, kept) = tokio::join!(join_all(refused), kept);
    assert!(refused.iter().all(|put| put.as_ref().is_err_and(|error| error.code() == "E_QUOTA")), "{refused:?}");
    kept.unwrap();
    installation.run(["kv", "set", "small", "--quota", "none"]).ok();
    eventually("the new quota to apply", async || store.put("f", value).await).await;
}

fn commands_read_and_write(installation: &Installation) {
    let kv = |line: &str| installation.run(["kv"].into_iter().chain(line.split(' ')));
    kv("put data shell:name Ada").ok();
    assert_eq!(kv("put data shell:name Grace --if-absent").code, 6);
    assert_eq!(kv("get data shell:name").ok().out.trim_end(), "Ada");
    assert_eq!(kv("increment data shell:visits 5").ok().out.trim_end(), "5");
    assert_eq!(kv("scan data shell:").ok().out.lines().count(), 2);
    kv("delete data shell:name").ok();
    assert_eq!([kv("get data shell:name").code, kv("get unknown shell:name").code], [3, 3]);
}
