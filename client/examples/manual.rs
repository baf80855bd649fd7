//! Uses the names that the manual shows outside the examples of `docs/library.md`, which are doctests. The library
//! promises these names with their signatures (P12), so never edit a line here to make it compile.
//!
//! `DBFS_PASSWORD=... cargo run -p dbfs-client --example manual -- HOST:PORT CA_FILE USER`
//!
//! It works in the directory `/USER/manual`. The bucket needs a change feed, and the store `sessions` must exist.

use std::collections::BTreeMap;

use common::error::Kind;
use common::ids::Digest;
use common::path::RemotePath;
use dbfs_client::changes::Cursor;
use dbfs_client::download::{DownloadOptions, Reader, Sink};
use dbfs_client::kv::{Batch, Store};
use dbfs_client::names::{DeleteOptions, Deleted, Entry, Pages, SearchQuery};
use dbfs_client::upload::{
    AppendError, AppendOptions, Condition, Draft, DraftOptions, Source, UploadDetails, UploadKey, UploadOptions,
    UploadReceipt,
};
use dbfs_client::{Client, Error, Settings};

type Outcome = Result<(), Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, ca_file, user] = arguments.as_slice() else {
        return Err("usage: manual HOST:PORT CA_FILE USER".into());
    };
    let client = Client::connect(Settings::new(vec![address.clone()], std::fs::read_to_string(ca_file)?)).await?;
    client.login(user, &std::env::var("DBFS_PASSWORD")?).await?;

    let directory: RemotePath = format!("/{user}/manual").parse()?;
    let _: Entry = client.make_directory(&directory, BTreeMap::new()).await?;
    let saved_cursor: String = client.change_cursor(&directory).await?.to_string();
    let path = directory.join("notes.txt")?;
    Box::pin(upload_once(&client, &path)).await?;
    Box::pin(change(&client, &path)).await?;
    Box::pin(read(&client, &path)).await?;
    Box::pin(work_with_names(&client, &directory, &path)).await?;
    Box::pin(print_changes(&client.clone(), &directory, saved_cursor.parse()?)).await?;
    Box::pin(transfer_money(&client)).await
}

/// Creates a file from a stream, and repeats the upload if its outcome is unknown.
async fn upload_once(client: &Client, path: &RemotePath) -> Outcome {
    let key: UploadKey = client.upload_key().await?;
    loop {
        let options = UploadOptions { key: Some(key), condition: Condition::Absent, ..UploadOptions::default() };
        match client.upload(Source::stream(&b"one\n"[..]), path, options).await {
            Ok(_) => return Ok(()),
            Err(Error::OutcomeUnknown { .. }) => {}
            Err(error @ Error::UploadFailed { .. }) => return Err(format!("not stored: {}", error.code()).into()),
            Err(error) if matches!(error.kind(), Kind::Retry) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

async fn change(client: &Client, path: &RemotePath) -> Outcome {
    let _: UploadReceipt = client.update(Source::bytes("two\n"), path, None, UploadOptions::default()).await?;
    let _: UploadDetails = client.upload_changes(Source::bytes("three\n"), path, UploadOptions::default()).await?;
    if let Err(error) = client.append(Source::bytes("four\n"), path, AppendOptions::default()).await {
        let AppendError { appended, in_doubt, .. } = error;
        return Err(format!("{} bytes were appended, and {} are in doubt", appended.get(), in_doubt.get()).into());
    }
    // A draft that is not finished changes nothing.
    let _: Draft = client.open_draft(path, DraftOptions::default()).await?;
    Ok(())
}

async fn read(client: &Client, path: &RemotePath) -> Outcome {
    let entry: Entry = client.stat(path).await?;
    let digests: [Option<Digest>; 2] = [entry.digest(), entry.stable_digest()];
    let expected = Digest::new(*blake3::hash(b"three\nfour\n").as_bytes());
    let is_expected: bool = client.has_content(&entry, expected).await?;
    println!("{digests:?}; as expected: {is_expected}");

    let reader: Reader = client.open_reader(path, None).await?;
    println!("the second line is {:?}", reader.read_at(6, 4).await?);
    client.download(path, Sink::writer(tokio::io::stdout()), DownloadOptions::default()).await?;
    Ok(())
}

async fn work_with_names(client: &Client, directory: &RemotePath, path: &RemotePath) -> Outcome {
    let _: Entry = client.rename(path, &directory.join("old.txt")?, false).await?;
    let mut found: Pages = client.search(directory, SearchQuery { pattern: "*.txt".into(), ..SearchQuery::default() });
    while let Some(entries) = found.next_page().await? {
        for entry in entries {
            let _: Deleted = client.delete(&entry.path, DeleteOptions::default()).await?;
        }
    }
    match client.stat(path).await {
        Err(error) if error.kind() == Kind::NotFound => Ok(()),
        other => Err(format!("the file should be gone: {other:?}").into()),
    }
}

async fn print_changes(client: &Client, directory: &RemotePath, cursor: Cursor) -> Outcome {
    let batch = client.watch(directory, cursor).read().await?;
    println!("{} changes up to {}", batch.changes.len(), batch.cursor);
    Ok(())
}

async fn transfer_money(client: &Client) -> Outcome {
    let store: Store = client.open_store("sessions").await?;
    store.clone().batch(Batch::new().increment("{bank}ada", -5).increment("{bank}grace", 5)).await?;
    Ok(())
}
