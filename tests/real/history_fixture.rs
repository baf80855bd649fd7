//! The part of a fixture that uses feature level 11: version history, copies, multipart uploads and aliases.

use client::Client;
use client::download::{DownloadOptions, Sink};
use client::upload::{Source, UploadOptions};
use common::ids::VersionId;
use dbfs_tests::{Installation, digest_of, eventually};
use proto::objects::v1::change::Action;
use proto::objects::{PART_BYTES_MIN, Purpose, path_of_key, v1 as objects};

use crate::clients::connect;

/// A bucket with versioning.
pub(crate) const BUCKET: &str = "versioned";
/// The JSON file with the ids of the [`EARLIER`] versions. It exists only in fixtures with version history.
pub(crate) const IDS_FILE: &str = "versions.json";

/// A key and its content. Each part of the content is a word, repeated to fill the given length. Such content keeps the
/// archive small.
type File = (&'static str, &'static [(&'static str, u64)]);

/// The parts of a multipart upload. With full redundancy, the second is stored inline.
const PARTS: &[(&str, u64)] = &[("first", PART_BYTES_MIN), ("last", 50)];
const CURRENT: [File; 6] = [
    ("report", &[("final", 70_000)]),
    ("a//b.txt", &[("aliased", 60)]),
    ("copy", &[("original", 70_000)]),
    ("small-copy", &[("aliased", 60)]),
    ("multipart", PARTS),
    ("multipart-copy", PARTS),
];
/// The history: a replaced file and a deleted file.
const EARLIER: [File; 2] = [("report", &[("draft", 70_000)]), ("old/deleted", &[("deleted", 40)])];

fn content(parts: &[(&str, u64)]) -> Vec<u8> {
    let repeat = |(word, length): &(&str, u64)| {
        let mut bytes = format!("{word}\n").repeat(*length as usize / (word.len() + 1) + 1).into_bytes();
        bytes.truncate(*length as usize);
        bytes
    };
    parts.iter().map(repeat).collect::<Vec<_>>().concat()
}

/// The path and the BLAKE3 digest.
fn describe((key, parts): File) -> (String, String) {
    (path_of_key(BUCKET, key).unwrap().to_string(), blake3::hash(&content(parts)).to_string())
}

/// The path and the digest of each current file.
pub(crate) fn current() -> [(String, String); 6] {
    CURRENT.map(describe)
}

/// The id, the path and the digest of each earlier version. `ids` is the content of [`IDS_FILE`].
pub(crate) fn earlier(ids: &str) -> Vec<(u64, (String, String))> {
    serde_json::from_str::<Vec<u64>>(ids).unwrap().into_iter().zip(EARLIER.map(describe)).collect()
}

pub(crate) fn write(installation: &Installation) {
    installation.run(["bucket", "create", BUCKET]).ok();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let ids = runtime.block_on(async { write_with(&connect(installation).await).await });
    std::fs::write(installation.data().join(IDS_FILE), serde_json::to_string(&ids).unwrap()).unwrap();
}

async fn write_with(client: &Client) -> Vec<u64> {
    let request = |key: &str, action| objects::Change {
        bucket: BUCKET.to_owned(),
        key: key.to_owned(),
        action: Some(action),
        ..Default::default()
    };
    let change = async |key: &str, action| client.objects().change(request(key, action)).await.unwrap().version;
    let put = async |(key, parts): File| {
        let object = objects::ObjectWrite { key: key.into(), ..Default::default() };
        upload(client, key, Purpose::Object(object), parts).await
    };
    let copy = async |source_key: &str, source_version, key: &str| {
        let description = Some(objects::Description::default());
        change(
            key,
            Action::CopyObject(objects::CopyObject { source_key: source_key.into(), source_version, description }),
        )
        .await
    };
    let enable = request("", Action::SetVersioning(objects::VersioningState::Enabled.into()));
    eventually("the supernodes to support versioning", async || client.objects().change(enable.clone()).await).await;

    let ids = vec![put(EARLIER[0]).await, put(EARLIER[1]).await];
    change(EARLIER[1].0, Action::Delete(objects::Unit {})).await;
    put(CURRENT[0]).await;
    copy(CURRENT[1].0, put(CURRENT[1]).await, "small-copy").await;

    // The source is deleted permanently, so that only the copy refers to its content.
    copy("source", put(("source", CURRENT[2].1)).await, "copy").await;
    let permanent = client::names::DeleteOptions { permanent: true, ..Default::default() };
    client.delete(&path_of_key(BUCKET, "source").unwrap(), permanent).await.unwrap();

    let multipart_id = change("multipart", Action::CreateMultipart(objects::Description::default())).await;
    let put_part = async |key: &str, id, part_number, part: (&str, u64)| {
        let write = objects::PartWrite { key: key.into(), multipart_id: id, part_number, digests: None };
        upload(client, key, Purpose::Part(write), &[part]).await
    };
    let parts = vec![
        put_part("multipart", multipart_id, 1, PARTS[0]).await,
        put_part("multipart", multipart_id, 2, PARTS[1]).await,
    ];
    change("multipart", Action::CompleteMultipart(objects::CompleteMultipart { multipart_id, parts, digests: None }))
        .await;
    copy("multipart", multipart_id, "multipart-copy").await;

    // Leave a multipart upload unfinished, so that its part belongs to no file.
    let unfinished = change("unfinished", Action::CreateMultipart(objects::Description::default())).await;
    put_part("unfinished", unfinished, 1, ("unfinished", 70_000)).await;
    ids
}

/// Returns the id of the new version or part.
async fn upload(client: &Client, key: &str, purpose: Purpose, parts: &[(&str, u64)]) -> u64 {
    let options = UploadOptions { purpose: Some(Box::new(purpose)), ..UploadOptions::default() };
    let path = path_of_key(BUCKET, key).unwrap();
    client.upload(Source::bytes(content(parts)), &path, options).await.unwrap().version.get()
}

/// If the fixture has version history, reads the files and earlier versions in [`BUCKET`], and lists the keys.
pub(crate) fn check(installation: &Installation) {
    let Ok(ids) = std::fs::read_to_string(installation.data().join(IDS_FILE)) else { return };
    let copy = installation.scratch().join("copy");
    for (path, digest) in current() {
        installation.assert_download(&path, &digest);
    }
    let listed = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = connect(installation).await;
        for (id, (path, digest)) in earlier(&ids) {
            let options = DownloadOptions { version: Some(VersionId::new(id)), ..DownloadOptions::default() };
            client.download(&path.parse().unwrap(), Sink::file(&copy), options).await.unwrap();
            assert_eq!(digest_of(&copy), digest, "version {id} of {path}");
        }
        let request = objects::ListObjectsRequest { bucket: BUCKET.to_owned(), limit: 100, ..Default::default() };
        client.objects().list(request).await.unwrap()
    });
    let mut keys = CURRENT.map(|(key, _)| key);
    keys.sort_unstable();
    assert_eq!(listed.objects.iter().map(|object| &object.key).collect::<Vec<_>>(), keys);
}
