//! Direct access to an S3 bucket, to inspect and damage the objects of a tier.

use std::time::Duration;

use client::tier::{Location, S3Bucket};
use common::time::Clock;
use dbfs_tests::S3Server;
use futures::TryStreamExt;
use s3_client::bucket::{Bucket, Buckets};
use tokio::runtime::{Builder, Runtime};

pub(super) struct Objects {
    bucket: Bucket,
    runtime: Runtime,
}

impl Objects {
    pub(super) fn open(server: &S3Server, name: &str) -> Self {
        let [name, region, access_key_id, secret_access_key] =
            [name, "us-east-1", S3Server::KEY_ID, S3Server::SECRET].map(str::to_owned);
        let primary = Some(S3Bucket { endpoint: server.endpoint(), name, region, access_key_id, secret_access_key });
        let location = Location { primary, prefix: "dbfs".to_owned(), ..Location::default() };
        let bucket = Buckets::open(&location, &Clock::real(), Duration::from_secs(60)).unwrap().primary;
        Self { bucket, runtime: Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap() }
    }

    /// The name and size of each object below `directory`, in order of name.
    pub(super) fn list(&self, directory: &str) -> Vec<(String, u64)> {
        let listing = self.bucket.list(directory, "").map_ok(|(name, size)| (format!("{directory}/{name}"), size));
        self.runtime.block_on(listing.try_collect()).unwrap()
    }

    /// The name and content of each object below `directory`.
    pub(super) fn read_all(&self, directory: &str) -> Vec<(String, Vec<u8>)> {
        let read = |(name, size): (String, u64)| {
            let mut content = Vec::new();
            let get = async { self.bucket.get(&name, None).await?.read(&mut content, size as usize).await };
            self.runtime.block_on(get).unwrap();
            (name, content)
        };
        self.list(directory).into_iter().map(read).collect()
    }

    pub(super) fn put(&self, name: &str, content: &[u8]) {
        self.runtime.block_on(self.bucket.put(name, vec![content.to_vec().into()])).unwrap();
    }

    /// Stores `content` with one bit changed in its middle.
    pub(super) fn put_damaged(&self, name: &str, content: &[u8]) {
        let mut damaged = content.to_vec();
        damaged[content.len() / 2] ^= 1;
        self.put(name, &damaged);
    }

    pub(super) fn delete(&self, name: &str) {
        self.runtime.block_on(self.bucket.delete(name)).unwrap();
    }
}
