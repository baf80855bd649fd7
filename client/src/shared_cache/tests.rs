//! Runs the cache against an imitation of Redis, on a paused clock. `tests/real/shared_cache.rs` covers TLS.

use std::collections::BTreeMap;
use std::io;

use common::net::{Connection, Listen, Pending, Transport};
use common::task;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream};

use super::*;

const URL: &str = "redis://:right@cache";

#[derive(Clone, Default)]
struct FakeRedis(Arc<Mutex<FakeState>>);

#[derive(Default)]
struct FakeState {
    round_trip: Duration,
    is_full: bool,
    /// Closes the connection after each `SET`.
    closes: bool,
    entries: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Transport for FakeRedis {
    fn bind<'a>(&'a self, _: &'a str) -> Pending<'a, io::Result<Box<dyn Listen>>> {
        unreachable!("a client does not listen")
    }

    fn connect<'a>(&'a self, _: &'a str) -> Pending<'a, io::Result<Connection>> {
        Box::pin(async move {
            self.delay().await;
            let (near, far) = tokio::io::duplex(1 << 16);
            task::spawn(self.clone().serve(BufReader::new(far)));
            Ok(Box::new(near) as Connection)
        })
    }
}

impl FakeRedis {
    fn cache(&self, url: &str) -> SharedCache {
        let settings = CacheSettings { redis_url: Some(url.to_owned()), ..CacheSettings::default() };
        SharedCache::new(&settings, Network::from_transport(Arc::new(self.clone())), Clock::real()).unwrap()
    }

    async fn delay(&self) {
        let round_trip = self.0.lock().round_trip;
        Clock::real().sleep(round_trip).await;
    }

    async fn serve(self, mut stream: BufReader<DuplexStream>) -> Option<()> {
        let mut is_logged_in = false;
        loop {
            let count = read_length(&mut stream).await?;
            let mut words = Vec::new();
            for _ in 0..count {
                let length = read_length(&mut stream).await?;
                let mut word = vec![0_u8; length + 2];
                stream.read_exact(&mut word).await.ok()?;
                word.truncate(length);
                words.push(word);
            }
            self.delay().await;
            is_logged_in |= words[1] == b"right";
            let reply = self.reply(&words, is_logged_in);
            stream.write_all(&reply).await.ok()?;
            if words[0] == b"SET" && self.0.lock().closes {
                return None;
            }
        }
    }

    fn reply(&self, words: &[Vec<u8>], is_logged_in: bool) -> Vec<u8> {
        let mut state = self.0.lock();
        match std::str::from_utf8(&words[0]).unwrap() {
            "AUTH" if is_logged_in => b"+OK\r\n".to_vec(),
            // Redis quotes the arguments of a command that it does not know.
            "AUTH" => format!("-ERR unknown command: {}\r\n", String::from_utf8_lossy(&words[1])).into_bytes(),
            _ if !is_logged_in => b"-NOAUTH Authentication required.\r\n".to_vec(),
            "SET" if state.is_full => b"-OOM command not allowed when used memory > 'maxmemory'.\r\n".to_vec(),
            "SET" => {
                state.entries.insert(words[1].clone(), words[2].clone());
                b"+OK\r\n".to_vec()
            }
            _ => {
                let value = state.entries.get(&words[1]).cloned().unwrap_or_default();
                [format!("${}\r\n", value.len()).into_bytes(), value, b"\r\n".to_vec()].concat()
            }
        }
    }
}

/// Reads a line such as `*3` or `$5`.
async fn read_length(stream: &mut BufReader<DuplexStream>) -> Option<usize> {
    let mut line = String::new();
    stream.read_line(&mut line).await.ok()?;
    line.get(1..)?.trim().parse().ok()
}

fn content() -> Vec<u8> {
    vec![7; 100]
}

fn key(version: u64) -> CacheKey {
    CacheKey { version: VersionId::new(version), size: 100, digest: Digest::new(*blake3::hash(&content()).as_bytes()) }
}

async fn is_hit(cache: &SharedCache, version: u64) -> bool {
    matches!(cache.look_up(key(version)).await, Lookup::Hit(_))
}

#[tokio::test(start_paused = true)]
async fn first_lookup_hits_on_a_distant_redis() {
    for millis in [8, 40] {
        let redis = FakeRedis::default();
        redis.0.lock().round_trip = Duration::from_millis(millis);
        redis.cache(URL).store(key(1), content()).await;
        let cache = redis.cache(URL);
        assert!(is_hit(&cache, 1).await, "{millis} ms");
        assert_eq!(cache.problem(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn refused_writes_do_not_stop_reads() {
    let redis = FakeRedis::default();
    let cache = redis.cache(URL);
    cache.store(key(1), content()).await;
    redis.0.lock().is_full = true;
    for version in 2..10 {
        cache.store(key(version), content()).await;
    }
    assert!(is_hit(&cache, 1).await);
    assert!(cache.problem().unwrap().contains("Redis is full"));
    redis.0.lock().is_full = false;
    cache.clock.sleep(BYPASSED_FOR).await;
    cache.store(key(2), content()).await;
    assert!(is_hit(&cache, 2).await);
}

#[tokio::test(start_paused = true)]
async fn closed_connection_is_replaced_without_a_failure() {
    let redis = FakeRedis::default();
    redis.0.lock().closes = true;
    let cache = redis.cache(URL);
    cache.store(key(1), content()).await;
    cache.clock.sleep(Duration::from_secs(1)).await;
    assert!(is_hit(&cache, 1).await);
}

#[tokio::test(start_paused = true)]
async fn silent_redis_delays_only_the_first_lookup() {
    let redis = FakeRedis::default();
    redis.0.lock().round_trip = Duration::from_secs(3600);
    let cache = redis.cache(URL);
    for _ in 0..20 {
        assert!(!is_hit(&cache, 1).await);
    }
    assert!(cache.clock.now() < Instant::new(Duration::from_millis(400)));
    assert!(cache.problem().unwrap().contains("did not connect"));
}

#[tokio::test]
async fn misconfiguration_is_reported_without_the_password() {
    for (url, reason) in [
        ("redis://:secret@cache", "rejected the user name or the password"),
        ("redis://cache", "requires a password"),
        ("http://user:secret@cache", "URL is not"),
        ("redis://:secret/@cache", "URL is not"),
        ("rediss://:secret@cache#insecure", "URL is not"),
        ("redis://:secret@cache?ca=/ca.pem", "rediss://"),
        ("rediss://:secret@cache?ca=/no/such/ca.pem", "cannot read /no/such/ca.pem"),
    ] {
        let cache = SharedCache { budget: Duration::from_secs(10), ..FakeRedis::default().cache(url) };
        assert_eq!(cache.problem(), None, "the cache has not been used");
        assert!(matches!(cache.look_up(key(1)).await, Lookup::Unavailable));
        let problem = cache.problem().unwrap();
        assert!(problem.contains(reason) && !problem.contains("secret"), "{url}: {problem}");
    }
}
