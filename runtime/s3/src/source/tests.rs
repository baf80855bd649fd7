//! Tests a source against a server that gives scripted replies.

use common::task;
use common::time::Clock;
use futures::TryStreamExt;
use proto::objects::v1::Pair;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::page::Page;
use super::pages::{Pages, Query};
use super::{Access, Error, Listed, Portion, Source};

/// Each step is a text that the request must contain, and the reply.
type Script = Vec<(&'static str, String)>;

async fn serve(script: Script) -> Access {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    task::spawn(async move {
        for (expected, reply) in script {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut request = String::new();
            while stream.read_line(&mut request).await.unwrap() > 2 {}
            assert!(request.contains(expected), "{expected} is not in {request}");
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    });
    let variable = |name: &str| (name.contains("KEY") || name.contains("TOKEN")).then(|| "value\r\n".to_owned());
    Access::from_environment(Some(&endpoint), "b", &variable).unwrap()
}

async fn open(script: Script) -> Source {
    Source::open(&serve(script).await, &Clock::real()).unwrap()
}

async fn connect(script: Script) -> Result<Source, Error> {
    Source::connect(serve(script).await, "", &Clock::real()).await
}

fn reply(status: u16, headers: &str, body: &str) -> String {
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n{body}")
}

fn refusal(status: u16, code: &str) -> String {
    reply(status, "", &format!("<Error><Code>{code}</Code></Error>"))
}

/// Each word of `entries` is `KEY:ID`. The id is also the time. `!` marks the latest version and `-` a delete marker.
fn listing(entries: &str, more: &str) -> String {
    let mut xml = format!("<ListVersionsResult><EncodingType>url</EncodingType>{more}");
    for (key, id) in entries.split_whitespace().map(|entry| entry.split_once(':').unwrap()) {
        let name = if id.contains('-') { "DeleteMarker" } else { "Version" };
        let is_latest = id.contains('!');
        let id = &id[..1];
        xml += &format!(
            "<{name}><Key>{key}</Key><VersionId>{id}</VersionId><IsLatest>{is_latest}</IsLatest><Size>4</Size>\
             <ETag>&#34;e&#34;</ETag><LastModified>1970-01-01T00:00:0{id}Z</LastModified></{name}>"
        );
    }
    xml + "</ListVersionsResult>"
}

fn page(entries: &str) -> String {
    reply(200, "", &listing(entries, ""))
}

fn truncated(entries: &str) -> String {
    reply(200, "", &listing(entries, "<IsTruncated>true</IsTruncated>"))
}

async fn list(source: Source) -> Result<String, Error> {
    let names = source.list("").map_ok(|entry| format!("{}:{}", entry.key, entry.id_text()));
    Ok(names.try_collect::<Vec<_>>().await?.join(" "))
}

fn null_version() -> Listed {
    Listed { key: "../a".to_owned(), etag: "e".to_owned(), size: 4, ..Listed::default() }
}

async fn download(script: Script) -> Result<Vec<u8>, Error> {
    let (_, mut download) = open(script).await.get(&null_version(), Portion::Whole).await?;
    let mut content = Vec::new();
    while let Some(piece) = download.next().await? {
        content.extend(piece);
    }
    Ok(content)
}

#[tokio::test]
async fn pages_end_between_keys_and_a_restarted_key_is_not_repeated() {
    let script = vec![
        ("versions=", truncated("a+%2B:1! b:4!")),
        ("key-marker=a%20%2B&versions=", truncated("b:4! b:3")),
        ("key-marker=b&version-id-marker=3", page("b:6! b:5 b:4 b:2 c:1!")),
    ];
    assert_eq!(list(open(script).await).await.unwrap(), "a +:1 b:4 b:3 b:2 c:1");
}

#[tokio::test]
async fn only_separately_listed_markers_are_ordered_by_time() {
    for (entries, expected) in [
        ("a:3 a:1 b:1! a:4-! a:2-", "a:4 a:3 a:2 a:1 b:1"),
        ("a:1! a:2- a:3", "a:1 a:2 a:3"),
        ("a:1-! a:2 a:3", "a:1 a:2 a:3"),
    ] {
        assert_eq!(list(open(vec![("", page(entries))]).await).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn latest_version_comes_first_wherever_it_is_listed() {
    for (entries, expected) in [
        ("a:2 a:1 a:3!", "a:null a:2 a:1"),
        ("a:4! a:1 a:3!", "a:4 a:null a:1"),
        ("a:5! a:4 a:3!", "a:5 a:4 a:null"),
        ("a:5! a:4 a:2 a:1 a:3", "a:5 a:4 a:null a:2 a:1"),
        ("a:2! a:1 a:3", "a:2 a:null a:1"),
        ("a:1 a:2 a:4!", "a:4 a:2 a:1"),
    ] {
        let (first, rest) = entries.split_once(' ').unwrap();
        let script = vec![("", truncated(first)), ("", page(rest).replace("<VersionId>3", "<VersionId>null"))];
        assert_eq!(list(open(script).await).await.unwrap(), expected);
    }
}

#[tokio::test]
async fn listing_advances_if_the_key_of_a_marker_is_listed_again() {
    let script = vec![
        ("", truncated("a:1! b:3!")),
        ("key-marker=a&versions=", truncated("a:1! b:3!")),
        ("key-marker=b&version-id-marker=3", page("b:2")),
    ];
    assert_eq!(list(open(script).await).await.unwrap(), "a:1 b:3 b:2");
}

#[tokio::test]
async fn names_that_the_end_of_a_page_can_skip_are_listed_alone() {
    let script = vec![
        ("versions=", truncated("a-1:1! a-2:1! a-3:1! a-4:1!")),
        ("prefix=a.versions&", page("a:2-! a:1 a.versions1:1!")),
        ("key-marker=a-3&", truncated("a-4:1! a-5:1! a-6:1! a-7:1!")),
    ];
    let source = open(script).await;
    let mut pages = Pages::new(&source, Query { is_shallow: true, overlaps: true, ..source.query("") });
    assert_eq!(pages.next().await.unwrap().unwrap().directories, ["a/", "a-3/"]);
    let history = pages.take_skipped()[0].next().await.unwrap().unwrap();
    assert_eq!(Vec::from_iter(history.entries.iter().map(Listed::id_text)), ["2", "1"]);
    assert_eq!(pages.next().await.unwrap().unwrap().directories, ["a-6/"]);
    assert_eq!(pages.take_skipped().len(), 1);
}

#[tokio::test]
async fn key_is_listed_whole_although_longer_keys_fill_its_page() {
    let full_page = || ("prefix=a&", truncated("a:2! a-1:1! a-2:1! a-3:1!").replace("<VersionId>2", "<VersionId>null"));
    for (history, expected) in [("a:3! a:1", "3 null 1"), ("", "null")] {
        let source = open(vec![full_page(), ("prefix=a.versions&", page(history))]).await;
        let ids = source.list_key("a").map_ok(|entry| entry.id_text().to_owned());
        assert_eq!(ids.try_collect::<Vec<_>>().await.unwrap().join(" "), expected);
    }
}

#[test]
fn marker_is_decoded_unless_it_is_raw() {
    for marker in ["a%3A+", "a%253A%2B"] {
        let more = format!("<IsTruncated>true</IsTruncated><NextKeyMarker>{marker}</NextKeyMarker>");
        let page = Page::parse(listing("a%253A%2B:1", &more).as_bytes()).unwrap();
        assert_eq!(page.next.unwrap().key, "a%3A+");
    }
}

#[tokio::test]
async fn listing_that_runs_in_a_circle_is_an_error() {
    let script = ["a:1", "a:2", "a:3"].into_iter().cycle().take(9).map(|entry| ("", truncated(entry))).collect();
    assert!(matches!(list(open(script).await).await, Err(Error::Refused(reason)) if reason.contains("repeats")));
}

#[tokio::test]
async fn doubtful_listing_is_an_error() {
    let cut_off = page("c:1").replace("</ListVersionsResult>", "");
    for second in [page("a:1"), truncated("b:1"), truncated(""), reply(200, "", "<html/>"), cut_off] {
        let outcome = list(open(vec![("", truncated("b:1")), ("", second)]).await).await;
        assert!(matches!(outcome, Err(Error::Refused(_))), "{outcome:?}");
    }
}

#[test]
fn details_of_minio_have_tags_and_locks() {
    let details = "<UserMetadata><x-amz-object-lock-mode/><X-Amz-Meta-A!b&c>é</X-Amz-Meta-A!b&c>\
                   <x-amz-object-lock-legal-hold>ON</x-amz-object-lock-legal-hold></UserMetadata>\
                   <UserTags>e=&amp;a+b=c%2Bd</UserTags><Internal/></Version>";
    let mut page = Page::parse(listing("a:1", "").replace("</Version>", details).as_bytes()).unwrap();
    let details = page.entries.remove(0).details.unwrap();
    assert_eq!(details.tags, [Pair::new("a b", "c+d"), Pair::new("e", "")]);
    assert!(details.lock.legal_hold && details.lock.retention.is_none());
    assert_eq!(details.headers["x-amz-meta-a!b&c"], "é");
}

#[tokio::test]
async fn region_is_discovered_and_unreadable_details_are_skipped() {
    let script = vec![
        ("x-amz-security-token: value\r\n", reply(400, "", "<Error><Region>eu</Region></Error>")),
        ("/eu/s3/", page("")),
        ("metadata=true", page("")),
        ("metadata=true", reply(200, "", &listing("a:1", "<a'b>c</a'b>"))),
        ("max-keys=1000&versions=", page("a:1")),
    ];
    assert_eq!(list(connect(script).await.unwrap()).await.unwrap(), "a:1");
}

#[tokio::test]
async fn redirect_is_not_followed() {
    let script = vec![("", reply(307, "location: /elsewhere\r\n", "")), ("", page(""))];
    assert!(connect(script).await.is_err_and(|error| error.hint().contains("redirects are not followed")));
}

#[tokio::test]
async fn current_versions_are_listed_only_if_no_history_is_hidden() {
    let plain = || ("", reply(200, "", "<ListBucketResult/>"));
    let denied = || ("versions=", refusal(403, "AccessDenied"));
    let versioning = |status: &str| {
        ("versioning=", reply(200, "", &format!("<VersioningConfiguration>{status}</VersioningConfiguration>")))
    };
    for script in [
        vec![("", refusal(501, "NotImplemented")), plain()],
        vec![plain(), plain()],
        vec![denied(), versioning(""), plain()],
    ] {
        assert!(!connect(script).await.unwrap().lists_versions());
    }
    assert!(matches!(connect(vec![denied(), versioning("<Status>Suspended</Status>")]).await, Err(Error::Denied(_))));
}

#[tokio::test]
async fn interrupted_download_resumes_only_with_the_same_content() {
    let metadata = "x-amz-meta-a: b\r\n".repeat(900);
    let first = || ("GET /b/../a?versionId=null", reply(200, &format!("{metadata}etag: e\r\n"), "ab"));
    let rest = |etag: &str| ("bytes=2-3", reply(206, &format!("etag: {etag}\r\ncontent-range: bytes 2-3/4\r\n"), "cd"));
    assert_eq!(download(vec![first(), rest("e")]).await.unwrap(), b"abcd");
    assert_eq!(download(vec![first(), rest("other"), ("versions=", page(""))]).await, Err(Error::Gone));
    assert!(matches!(download(vec![first(), first()]).await, Err(Error::Unsupported(_))));
}

#[tokio::test]
async fn version_that_is_still_listed_is_not_gone() {
    let missing = || ("", refusal(404, "NoSuchKey"));
    let listed = page("../a:0").replace("<VersionId>0", "<VersionId>null");
    assert!(matches!(download(vec![missing(), ("", listed)]).await, Err(Error::Refused(_))));
    assert_eq!(download(vec![missing(), ("", page("../a:1"))]).await, Err(Error::Gone));
}

#[tokio::test]
async fn absence_of_a_version_needs_an_explicit_reply() {
    for (status, code, expected) in [
        (404, "NoSuchVersion", Some(false)),
        (405, "MethodNotAllowed", Some(true)),
        (404, "NoSuchBucket", None),
        (404, "", None),
    ] {
        let source = open(vec![("versionId=1", refusal(status, code))]).await;
        assert_eq!(source.exists("a", Some("1")).await.ok(), expected, "{code}");
    }
}

#[tokio::test]
async fn denied_lock_is_not_an_absent_lock() {
    let absent = || ("", refusal(400, "NoSuchObjectLockConfiguration"));
    let denied = reply(403, "", "<Error><Code>AccessDenied</Code><Message>s3:GetObjectRetention</Message></Error>");
    let source = open(vec![absent(), absent(), ("retention=", denied)]).await;
    assert_eq!(source.lock(&null_version()).await, Ok(super::Lock::default()));
    assert!(matches!(source.lock(&null_version()).await, Err(Error::Denied(_))));
}

#[tokio::test]
async fn content_is_not_mistaken_for_tags() {
    let source = open(["text", "<a/>", "<html/>"].map(|body| ("tagging=", reply(200, "", body))).into()).await;
    assert!(matches!(source.tags(&null_version()).await, Err(Error::Unsupported(_))));
    assert!(matches!(source.tags(&null_version()).await, Err(Error::Unsupported(_))));
    assert!(matches!(source.tags(&null_version()).await, Err(Error::Refused(_))));
}
