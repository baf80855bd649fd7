//! Clients share a real Redis. They read correct data even if Redis is empty, returns wrong values, hangs or is down.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use client::{CacheCounts, CacheSettings, Client};
use common::path::RemotePath;
use common::tls::{Authority, Role};
use dbfs_tests::{Foreground, Installation, Ran, Shape, own_ports, signal, skip, until};
use futures::stream::{self, StreamExt};
use tokio::io::AsyncReadExt;

use crate::clients::connect_with;

const SHAPE: Shape = Shape::SMALLEST;
const FILES: usize = 8;
/// A Lua script that gives every cache entry the value of another entry of the same length.
const LIE: &str = "local keys = redis.call('KEYS', '*') local last = redis.call('GET', keys[#keys]) \
    for _, key in ipairs(keys) do last = redis.call('GETSET', key, last) end";

pub(crate) struct Redis {
    process: Foreground,
    port: String,
}

impl Redis {
    pub(crate) fn start(port: String) -> Option<Self> {
        Self::start_with(port, &[])
    }

    fn start_with(port: String, options: &[&str]) -> Option<Self> {
        let mut command = Command::new("redis-server");
        command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]).args(options).stdout(Stdio::null());
        let Ok(process) = command.spawn() else {
            skip("the tests of the shared cache need Redis: apt-get install --no-install-recommends redis-server");
            return None;
        };
        let redis = Self { process: Foreground(process), port };
        until("Redis to answer", || redis.run(&["PING"]).contains("PONG"));
        Some(redis)
    }

    fn run(&self, command: &[&str]) -> String {
        Ran::of(Command::new("redis-cli").args(["-p", &self.port]).args(command)).out
    }

    pub(crate) fn settings(&self, budget: Duration) -> CacheSettings {
        CacheSettings { redis_url: Some(format!("redis://127.0.0.1:{}", self.port)), budget }
    }
}

pub(crate) fn path(number: usize) -> RemotePath {
    format!("/admin/{number}").parse().unwrap()
}

fn content(number: usize) -> Vec<u8> {
    format!("the secret number {number}.").repeat(2_000).into_bytes()
}

async fn read(client: &Client, number: usize) -> Vec<u8> {
    read_whole(client, &path(number)).await
}

pub(crate) async fn read_whole(client: &Client, path: &RemotePath) -> Vec<u8> {
    let ((output, mut input), mut read) = (tokio::io::duplex(1 << 20), Vec::new());
    let downloading = client.download(path, Sink::writer(output), DownloadOptions::default());
    let (downloaded, copied) = tokio::join!(downloading, input.read_to_end(&mut read));
    assert_eq!(downloaded.unwrap().delivered.get(), copied.unwrap() as u64);
    read
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_shared_cache_changes_nothing_but_speed() {
    let Some(redis) = Redis::start(own_ports(1).to_string()) else { return };
    let installation = Installation::start(SHAPE);
    let client = connect_with(&installation, redis.settings(Duration::from_secs(1))).await;
    for number in 0..FILES {
        client.upload(Source::bytes(content(number)), &path(number), UploadOptions::default()).await.unwrap();
    }
    let is_over = std::sync::Arc::new(AtomicBool::new(false));
    let load = tokio::spawn({
        let (client, is_over) = (client.clone(), is_over.clone());
        let numbers = (0..FILES).cycle().take_while(move |_| !is_over.load(Ordering::Relaxed));
        stream::iter(numbers).for_each_concurrent(4, move |number| {
            let client = client.clone();
            async move { assert!(read(&client, number).await == content(number), "{number}") }
        })
    });
    let grows = |what: &str, count: fn(CacheCounts) -> u64, cause: &mut dyn FnMut()| {
        let before = count(client.connection().cache_counts().unwrap());
        cause();
        until(what, || count(client.connection().cache_counts().unwrap()) > before || load.is_finished());
        assert!(!load.is_finished(), "a read has failed while the test waited for {what}");
    };
    let is_filled = |redis: &Redis| (redis.run(&["DBSIZE"]).trim() == FILES.to_string()).then_some(());
    grows("hits", |counts| counts.hits, &mut || until("all files to be cached", || is_filled(&redis)));
    let stored = redis.run(&["GET", redis.run(&["RANDOMKEY"]).trim()]);
    assert!(stored.len() > 20_000 && !stored.contains("secret"), "entries are encrypted");
    grows("wrong values", |counts| counts.wrong, &mut || drop(redis.run(&["EVAL", LIE, "0"])));
    grows("misses", |counts| counts.misses, &mut || drop(redis.run(&["FLUSHALL"])));
    grows("time-outs", |counts| counts.unavailable, &mut || signal(redis.process.0.id(), "STOP"));
    let port = redis.port.clone();
    drop(redis);
    let redis = Redis::start(port).unwrap();
    grows("hits in the new Redis", |counts| counts.hits, &mut || until("the new Redis to fill", || is_filled(&redis)));
    is_over.store(true, Ordering::Relaxed);
    load.await.unwrap();
    client.finish_reports().await;
    let CacheCounts { hits, misses, wrong, unavailable } = client.connection().cache_counts().unwrap();
    for (outcome, count) in [("hit", hits), ("miss", misses), ("wrong", wrong), ("unavailable", unavailable)] {
        let shown = || installation.metric_with("supernode-1", "dbfs_shared_cache_lookups_total", outcome);
        until("the metrics to show the look-ups", || shown() > 0.0);
        assert!(shown() <= count as f64, "{outcome}");
    }

    // A copy has the cache key of its source.
    installation.run(["cp", "/admin/1", path(FILES).as_str()]).ok();
    assert!(read(&client, FILES).await == content(1));
    assert_eq!(client.connection().cache_counts().unwrap().misses, misses);

    // A new version has a different cache key.
    client.upload(Source::bytes(content(9)), &path(0), UploadOptions::default()).await.unwrap();
    assert!(read(&client, 0).await == content(9));
    let cat = |url: &str| installation.command().env("DBFS_REDIS_URL", url).args(["cat", "/admin/0"]).output().unwrap();
    assert!(cat(&format!("redis://127.0.0.1:{}", redis.port)).stdout == content(9));
    check_tls_and_warnings(&installation);
}

/// Checks that commands can use a Redis with a private CA, client certificates and a password. A wrong setting causes
/// only a warning.
fn check_tls_and_warnings(installation: &Installation) {
    let identity = installation.scratch().join("redis");
    let authority_directory = tempfile::tempdir().unwrap();
    let authority = Authority::open_or_create(authority_directory.path()).unwrap();
    authority.issue(&Role::Supernode, &["127.0.0.1".to_owned()], &identity).unwrap();
    let [ca, cert, key] = ["ca.pem", "node.pem", "node.key"].map(|name| identity.join(name).display().to_string());
    let (port, tls_port) = (own_ports(1).to_string(), own_ports(1).to_string());
    let options =
        ["--tls-port", &tls_port, "--tls-ca-cert-file", &ca, "--tls-cert-file", &cert, "--tls-key-file", &key];
    let redis = Redis::start_with(port, &options).unwrap();
    redis.run(&["ACL", "SETUSER", "dbfs", "on", ">secret", "~dbfs:*", "+getrange", "+set"]);

    let run = |url: &str, verb: &str| {
        Ran::of(installation.command().env("DBFS_REDIS_URL", url).args([verb, "/admin/0"])).ok()
    };
    // Retry, because on a busy machine the command may time out before it connects to Redis.
    let warns = |url: &str, reason: &str| {
        until(reason, || {
            let ran = run(url, "cat");
            assert!(ran.out.as_bytes() == content(9) && !ran.err.contains("secret"), "{}", ran.err);
            ran.err.contains(reason)
        });
    };
    let url = format!("rediss://dbfs:secret@127.0.0.1:{tls_port}?cert={cert}&key={key}&ca={ca}");
    until("an entry to be stored over TLS", || {
        run(&url, "cat");
        redis.run(&["DBSIZE"]).trim() == "1"
    });
    warns(&url.replace(":secret@", ":other-secret@"), "rejected the user name or the password");
    warns(&url.replace(&ca, installation.data().join("ca/ca.pem").to_str().unwrap()), "private CA");
    warns("http://user:secret@host", "its URL is not");
    assert!(!run("http://user:secret@host", "stat").err.contains("cache"));
    redis.run(&["FLUSHALL"]);
    redis.run(&["CONFIG", "SET", "maxmemory", "1"]);
    warns(&url, "Redis is full");
}
