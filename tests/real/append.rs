//! `Client::append` and `dbfs append`: every record lands once, whole and in order, with patches and without them.

use std::process::Stdio;

use client::Client;
use client::upload::{AppendOptions, Source};
use common::path::RemotePath;
use dbfs_tests::{Installation, Shape, eventually, until};
use tokio::io::AsyncWriteExt;

use crate::clients::{connect, connect_with_profile};
use crate::sharing::actor::{Actor, Running};
use crate::tenant::Tenant;

const WRITERS: usize = 3;

fn lines(writer: usize, numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{writer} {number} {}\n", "x".repeat(1000))).collect()
}

async fn read(client: &Client, path: &RemotePath) -> String {
    let reader = client.open_reader(path, None).await.unwrap();
    String::from_utf8(reader.read_parts(0, u64::MAX).await.unwrap().concat()).unwrap()
}

/// Several writers append `count` lines each to the new file `path`, and one more appends 3 MB at once.
async fn append_concurrently(client: &Client, path: &RemotePath, count: usize) {
    const BULK_LINES: usize = 3000;
    let append = async |text: String| client.append(Source::bytes(text), path, AppendOptions::default()).await.unwrap();
    let write = async |writer| {
        for number in 0..count {
            append(lines(writer, number..number + 1)).await;
        }
    };
    tokio::join!(futures::future::join_all((0..WRITERS).map(write)), append(lines(WRITERS, 0..BULK_LINES)));
    let log = read(client, path).await;
    assert_eq!(log.lines().count(), WRITERS * count + BULK_LINES);
    for writer in 0..=WRITERS {
        let own: String = log.split_inclusive('\n').filter(|line| line.starts_with(&format!("{writer} "))).collect();
        assert!(own == lines(writer, 0..if writer == WRITERS { BULK_LINES } else { count }), "writer {writer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_appends_land_once_although_the_leader_is_killed() {
    let mut installation = Installation::start(Shape { supernodes: 3, clusters: 1, nodes: 2 });
    let client = connect(&installation).await;
    let leader = installation.leader_of("names");
    let path = "/admin/new/directory/log".parse().unwrap();
    let kill = async {
        eventually("the file", async || client.stat(&path).await.is_ok()).await;
        installation.process(&leader).kill();
    };
    tokio::join!(Box::pin(append_concurrently(&client, &path, 30)), kill);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_patches_appends_keep_the_chunks_and_the_metadata() {
    let installation = Installation::start(Shape::SMALLEST);
    let admin = Actor::admin(&installation);
    let client = connect(&installation).await;
    Box::pin(append_concurrently(&client, &"/admin/log".parse().unwrap(), 4)).await;
    assert!(admin.rows("trash list").len() <= 1, "only the first version has not grown");

    std::fs::write(installation.scratch().join("lines"), lines(0, 0..1500)).unwrap();
    admin.ok("upload lines /admin/ --meta team=red");
    let first_chunk = || admin.rows("placement /admin/lines")[0]["chunks"][0]["attempt"].as_str().unwrap().to_owned();
    let before = first_chunk();
    admin.ok("append lines /admin/");
    assert_eq!(first_chunk(), before);
    assert_eq!(admin.rows("stat /admin/lines")[0]["metadata"]["team"], "red");

    admin.ok("bucket create small --quota 200KiB");
    let refused = admin.exits(7, "append lines /small/log").err;
    assert!(refused.contains("nothing was appended"), "{refused}");
    assert_eq!(admin.ok("cat /small/log"), "");

    let (path, first) = ("/small/log".parse().unwrap(), lines(0, 0..10));
    let (mut pipe, input) = tokio::io::duplex(4 << 20);
    let feeding = async {
        pipe.write_all(first.as_bytes()).await.unwrap();
        eventually("the first lines", async || client.stat(&path).await.unwrap().size().get() > 0).await;
        pipe.write_all(lines(0, 10..1500).as_bytes()).await.unwrap();
        drop(pipe);
    };
    let appending = Box::pin(client.append(Source::stream(input), &path, AppendOptions::default()));
    let refused = tokio::join!(appending, feeding).0.unwrap_err().to_string();
    let stored = read(&client, &path).await;
    assert!(stored.starts_with(&first) && stored.ends_with('\n'));
    assert_eq!(refused, format!("the first {} bytes were appended", stored.len()));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_long_input_goes_to_its_final_chunks_at_once() {
    let user = Tenant::new("bulk-appender");
    let client = connect_with_profile(user.scratch()).await;
    let path = "/bulk-appender/log".parse().unwrap();
    for (numbers, has_patches) in [(0..17_000, false), (17_000..17_100, true), (17_100..18_000, true)] {
        client.append(Source::bytes(lines(0, numbers.clone())), &path, AppendOptions::default()).await.unwrap();
        assert_eq!(client.stat(&path).await.unwrap().has_patches(), has_patches, "{numbers:?}");
    }
    assert!(read(&client, &path).await == lines(0, 0..18_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_large_appends_create_their_file_and_stay_whole() {
    let user = Tenant::new("racing-appenders");
    let client = connect_with_profile(user.scratch()).await;
    let path = "/racing-appenders/log".parse().unwrap();
    let append = async |writer| {
        let text = lines(writer, 0..1200);
        client.append(Source::bytes(text.clone()), &path, AppendOptions::default()).await.unwrap();
        text
    };
    let texts = futures::future::join_all((0..4).map(append)).await;
    let log = read(&client, &path).await;
    assert_eq!(log.len(), texts.concat().len());
    assert!(texts.iter().all(|text| log.contains(text)), "an append was split");
}

#[test]
fn lines_of_a_pipe_are_stored_while_it_is_open_and_follow_the_file() {
    let user = Tenant::new("piper");
    let mut command = user.command();
    let mut job = Running(command.args(["append", "-", "/piper/log"]).stdin(Stdio::piped()).spawn().unwrap());
    let wait_for = |path, text: &str| until(text, || user.run(["cat", path]).out == text);
    job.send(b"one\ntw");
    wait_for("/piper/log", "one\n");
    job.send(b"o\n");
    wait_for("/piper/log", "one\ntwo\n");
    user.run(["mv", "/piper/log", "/piper/log.1"]).ok();
    job.send(b"three\n");
    wait_for("/piper/log.1", "one\ntwo\nthree\n");
    user.run(["rm", "/piper/log.1"]).ok();
    job.send(b"four");
    job.exits(0);
    assert_eq!(user.run(["cat", "/piper/log"]).ok().out, "four");
}

#[test]
fn only_regular_files_are_appended_to_and_a_dry_run_changes_nothing() {
    let user = Tenant::new("misappender");
    let local = user.scratch().join("line");
    std::fs::write(&local, "line\n").unwrap();
    let local = local.to_str().unwrap();
    for kind in ["symlink", "fifo"] {
        user.run(["upload", local, &format!("/misappender/d/{kind}"), "--meta", &format!("posix.type={kind}")]).ok();
    }
    for (path, code, reason) in [
        ("/misappender/d", 6, "is a directory"),
        ("/misappender/d/symlink", 2, "is a symbolic link"),
        ("/misappender/d/fifo", 2, "is a special file"),
        ("/misappender/d/fifo/below", 6, "E_NOT_A_DIRECTORY"),
        ("/misappender@monday/log", 4, "E_READ_ONLY"),
        ("/no-such-bucket/log", 3, "E_NOT_FOUND"),
    ] {
        for flag in ["-q", "-n"] {
            let ran = user.run(["append", flag, local, path]);
            assert!(ran.code == code && ran.err.contains(reason), "{flag} {path}: {} {}", ran.code, ran.err);
        }
    }
    assert!(user.run(["append", "-n", local, "/misappender/new"]).ok().out.starts_with("would append"));
    assert_eq!(user.run(["stat", "/misappender/new"]).code, 3);
}
