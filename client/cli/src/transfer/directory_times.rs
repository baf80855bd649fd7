//! Stores the times of remote directories again after their content (P13). Adding or removing a name changes the time
//! of its directory.

use std::collections::BTreeMap;

use client::Client;
use common::error::Kind;
use common::path::RemotePath;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;
use proto::metadata::MODIFIED_NANOS;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::batch::CHANGES_AT_ONCE;
use crate::transfer::sorter::Sorter;
use crate::transfer::spool::SpoolStorage;

#[derive(Clone, PartialEq, Eq, Message)]
struct Directory {
    #[prost(string, tag = "1")]
    remote: String,
    /// Whether the command has uploaded the directory itself.
    #[prost(bool, tag = "2")]
    is_uploaded: bool,
    #[prost(int64, tag = "3")]
    nanos: i64,
}

/// The remote directories whose times must be stored again.
pub(crate) struct DirectoryTimes(Sorter<Directory>);

impl DirectoryTimes {
    pub(crate) fn new(context: &Context) -> Self {
        Self(Sorter::new(&SpoolStorage::from_context(context)))
    }

    /// Adds an uploaded directory, if it has a time. The caller need not be allowed to see it.
    pub(crate) fn add(&mut self, remote: &RemotePath, nanos: Option<i64>) -> Result<(), Failure> {
        self.push(remote, nanos, true)
    }

    /// Adds a directory that gets only a time, if there is one. A directory may be repeated.
    pub(crate) fn add_time(&mut self, remote: &RemotePath, nanos: Option<i64>) -> Result<(), Failure> {
        self.push(remote, nanos, false)
    }

    fn push(&mut self, remote: &RemotePath, nanos: Option<i64>, is_uploaded: bool) -> Result<(), Failure> {
        let Some(nanos) = nanos else { return Ok(()) };
        self.0.push(remote.as_str(), &Directory { remote: remote.to_string(), is_uploaded, nanos })
    }

    /// Stops with a warning at the first failure or at a signal. The content is complete even then.
    pub(crate) async fn store(self, context: &Context, client: &Client) {
        if let Some(Err(failure)) = context.shutdown.guard(Box::pin(self.store_all(client))).await {
            context.console.warn(&format!("cannot store the times of all directories: {}", failure.message));
        }
    }

    async fn store_all(self, client: &Client) -> Result<(), Failure> {
        let (mut running, mut previous) = (FuturesUnordered::new(), String::new());
        for directory in self.0.sorted()? {
            let directory = directory?;
            if std::mem::replace(&mut previous, directory.remote.clone()) != directory.remote {
                running.push(store_one(client, directory));
            }
            if running.len() >= CHANGES_AT_ONCE {
                running.next().await.transpose()?;
            }
        }
        while running.next().await.transpose()?.is_some() {}
        Ok(())
    }
}

async fn store_one(client: &Client, directory: Directory) -> Result<(), Failure> {
    let path: RemotePath = directory.remote.parse()?;
    if !directory.is_uploaded {
        return match client.files().set_directory_time(&path, directory.nanos).await {
            Err(error) if !matches!(error.kind(), Kind::NotFound | Kind::Conflict) => Err(error.into()),
            _ => Ok(()),
        };
    }
    client
        .files()
        .update_directory(&path, BTreeMap::from([(MODIFIED_NANOS.to_owned(), directory.nanos.to_string())]))
        .await?;
    Ok(())
}
