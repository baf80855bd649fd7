//! The steps of the demonstration: store files, list and search them, kill a node during an upload, kill a leader while
//! it holds a key-value store, wait until redundancy is back, verify every byte, update, delete, share, use HTTP,
//! mount, kill a whole cluster.

use std::collections::BTreeSet;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use cli::output::failure::{Exit, Failure};
use cli::output::human;
use client::Client;
use client::names::{ListOptions, NodeState, Report, SearchQuery};
use client::upload::{Checkpoint, Source, UploadOptions, UploadReceipt};
use common::ids::{Digest, NodeId};
use common::path::RemotePath;
use common::task;
use common::units::ByteCount;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::environment::{DemoEnvironment, demo_failure, expect};
use super::sample_files::{self, LEFT_OUT, SampleFiles};
use super::{key_value, mounted, web};

const POLL: Duration = Duration::from_millis(20);
/// How long each recovery may take.
const HEAL_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for re-replicating the chunks of two dead nodes.
const COPIES_TIMEOUT: Duration = Duration::from_secs(300);

/// The minimum size of the second large file. It exceeds one chunk, so that the first chunk is acknowledged while the
/// remaining data is still being sent.
const SECOND_MIN: ByteCount = ByteCount::new(80 << 20);

/// The files of the replicated bucket. They are too large to be stored inline, so they depend on clusters.
const REPLICATED_FILES: u64 = 8;
const REPLICATED_SIZE: ByteCount = ByteCount::mib(1);

const TREE: &str = "/admin/files";
const FIRST: &str = "/admin/large-1.bin";
const SECOND: &str = "/admin/large-2.bin";

/// Runs all steps. Stops with `E_DEMO` at the first failed check.
pub(super) async fn run(demo: &mut DemoEnvironment, size: ByteCount) -> Result<(), Failure> {
    let second = size.max(SECOND_MIN);
    demo.check_space(second)?;
    let here = std::env::current_dir().map_err(|error| Failure::local("cannot use", Path::new("."), &error))?;
    let samples = sample_files::find(&here, demo.directory())?;
    let large = [demo.scratch_path("large-1.bin"), demo.scratch_path("large-2.bin")];
    let digests = [sample_files::generate(&large[0], size, 1)?, sample_files::generate(&large[1], second, 2)?];

    demo.print_step("1. Start three supernodes, two clusters of three nodes and a gateway")?;
    let client = demo.start().await?;

    store(demo, &client, &samples, &large[0]).await?;
    list_and_search(demo, &client, &samples).await?;
    let dead = kill_node(demo, &client, &large[1], digests[1]).await?;
    let other = demo.plan.clusters.iter().map(|cluster| &cluster.name).find(|name| **name != dead.cluster).cloned();
    let other = other.ok_or_else(|| demo_failure("there is no other cluster".to_owned()))?;
    demo.print_step("5. Create a key-value store in the other cluster, and write keys")?;
    key_value::write(demo, &other).await?;
    let deposed = kill_leader(demo, &client, &other).await?;
    demo.print_step("7. Increment and read the keys with one replica dead")?;
    key_value::read_back(demo, &client).await?;
    let killed = [dead.name, deposed];
    await_repair(demo, &client, &killed).await?;
    verify(demo, &samples, &digests).await?;
    update_and_delete(demo, &client).await?;
    share(demo).await?;
    demo.print_step("12. Upload and download a file over HTTP, through the gateway")?;
    web::round_trip(demo, &client).await?;
    demo.print_step("13. Mount a bucket, and write a file to it as to a local directory")?;
    mounted::round_trip(demo, &client).await?;
    demo.print_step("14. The status shows the dead nodes")?;
    demo.dbfs(&["status"], Exit::Ok).await?;
    kill_cluster(demo, &client, &killed).await
}

async fn store(demo: &DemoEnvironment, client: &Client, samples: &SampleFiles, large: &Path) -> Result<(), Failure> {
    demo.print_step("2. Store files: a tree of small ones, and a large one")?;
    let root = samples.root.display().to_string();
    let mut upload = vec!["upload", "-r", &root, TREE];
    for name in LEFT_OUT {
        upload.extend(["--exclude", name]);
    }
    demo.dbfs(&upload, Exit::Ok).await?;
    let large = large.display().to_string();
    demo.dbfs(&["upload", &large, FIRST], Exit::Ok).await?;
    let options = ListOptions { recursive: true, ..ListOptions::default() };
    let stored = client.list(&path(TREE)?, options).all().await?;
    expect(stored.len() == samples.digests.len(), || {
        format!("{} files were uploaded, but {} are listed", samples.digests.len(), stored.len())
    })?;
    for entry in &stored {
        let below = entry.path.as_str().strip_prefix(TREE).unwrap_or_default().trim_start_matches('/');
        expect(entry.digest().as_ref() == samples.digests.get(below), || {
            format!("the digest of {} differs from its source", entry.path)
        })?;
    }
    demo.print_result(&format!("{} stored, each with the digest of its source", count(stored.len())))
}

async fn list_and_search(demo: &DemoEnvironment, client: &Client, samples: &SampleFiles) -> Result<(), Failure> {
    demo.print_step("3. List, search, and show where the chunks of the large file are")?;
    demo.dbfs(&["list", "-l", "/admin"], Exit::Ok).await?;
    demo.dbfs(&["search", "/admin", "*.bin", "--size", "+1K"], Exit::Ok).await?;
    demo.dbfs(&["stat", FIRST], Exit::Ok).await?;
    let placement = client.files().placement(&path(FIRST)?, None).await?;
    let two = placement.chunks.iter().all(|chunk| {
        let nodes: BTreeSet<NodeId> = chunk.copies.iter().map(|copy| copy.node).collect();
        nodes.len() >= 2
    });
    expect(two && !placement.chunks.is_empty(), || format!("not every chunk of {FIRST} has copies on two nodes"))?;
    let one = samples.digests.keys().next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    let query = SearchQuery { pattern: one.to_owned(), ..SearchQuery::default() };
    let found = client.search(&path(TREE)?, query).all().await?;
    expect(!found.is_empty(), || format!("the search does not find {one}"))?;
    demo.print_result("every chunk is on two nodes")
}

struct KilledNode {
    name: String,
    cluster: String,
}

async fn kill_node(
    demo: &mut DemoEnvironment,
    client: &Client,
    large: &Path,
    expected: Digest,
) -> Result<KilledNode, Failure> {
    demo.print_step("4. Kill a node during a large upload")?;
    // Hold back the last byte until the node is dead, so that the upload cannot finish early.
    let unreadable = |error: std::io::Error| Failure::local("cannot read", large, &error);
    let file = std::fs::File::open(large).map_err(unreadable)?;
    let size = file.metadata().map_err(unreadable)?.len();
    let mut last = [0];
    file.read_exact_at(&mut last, size - 1).map_err(unreadable)?;
    let (mut rest, held) = tokio::io::duplex(1);
    let source = Source::stream(tokio::fs::File::from_std(file).take(size - 1).chain(held));
    let checkpoint = Checkpoint::new();
    let options = UploadOptions { checkpoint: checkpoint.clone(), ..UploadOptions::default() };
    let progress = options.progress.clone();
    let upload = task::spawn({
        let (client, to) = (client.clone(), path(SECOND)?);
        async move { client.upload(source, &to, options).await }
    });
    let (cluster, primary) = first_primary(demo, &checkpoint, &upload).await?;
    let status = client.monitoring().status().await?;
    let name = node_name(&status, &cluster, primary)?;
    let at = progress.now();
    demo.processes.kill(&name)?;
    demo.print_result(&format!(
        "killed {name}, a primary of this upload, with {} of {} sent",
        ByteCount::new(at.bytes_done),
        ByteCount::new(size),
    ))?;
    // This write fails only if the upload has already ended. The upload's error is reported below.
    let _ = rest.write_all(&last).await;
    drop(rest);
    let receipt = upload.await.map_err(|error| demo_failure(format!("the upload panicked: {error}")))??;
    expect(receipt.digest == expected, || format!("the digest of {SECOND} differs from its source"))?;
    expect(receipt.durability.is_some_and(|durability| durability.copies >= 2), || {
        format!("{SECOND} was acknowledged with fewer than two copies: {:?}", receipt.durability)
    })?;
    demo.print_result(&format!(
        "the upload continued and was acknowledged with two copies ({} chunks sent again)",
        progress.now().retries
    ))?;
    Ok(KilledNode { name, cluster })
}

/// Waits for the first acknowledged chunk of the upload, and returns that chunk's cluster and primary.
async fn first_primary(
    demo: &DemoEnvironment,
    checkpoint: &Checkpoint,
    upload: &tokio::task::JoinHandle<Result<UploadReceipt, client::Error>>,
) -> Result<(String, NodeId), Failure> {
    loop {
        if let Some(state) = checkpoint.current()
            && let Some(primary) = state.holders().values().find_map(|nodes| nodes.first().copied())
        {
            return Ok((state.cluster, primary));
        }
        expect(!upload.is_finished(), || "the upload ended before a chunk was acknowledged".to_owned())?;
        demo.context.seams.clock.sleep(POLL).await;
    }
}

async fn kill_leader(demo: &mut DemoEnvironment, client: &Client, name: &str) -> Result<String, Failure> {
    demo.print_step("6. Kill the leader of that cluster")?;
    let clock = demo.context.seams.clock.clone();
    let status = client.monitoring().status().await?;
    let cluster = status
        .clusters
        .iter()
        .find(|cluster| cluster.name == name)
        .ok_or_else(|| demo_failure(format!("status does not know cluster {name}")))?;
    let (cluster, leader, term) = (&cluster.name, cluster.leader.as_ref(), cluster.term);
    let leader = leader.ok_or_else(|| demo_failure(format!("cluster {cluster} has no leader")))?;
    let began = clock.now();
    demo.processes.kill(leader)?;
    demo.print_result(&format!("killed {leader}, the leader of {cluster} in term {term}"))?;
    loop {
        let now = client.monitoring().status().await?;
        let state = now.clusters.iter().find(|state| state.name == *cluster);
        if let Some(state) = state
            && let Some(new) = &state.leader
            && new != leader
            && state.term > term
        {
            let elapsed = human::span(clock.now().since(began));
            demo.print_result(&format!("{new} leads since term {}, {elapsed} after the kill", state.term))?;
            return Ok(leader.clone());
        }
        expect(clock.now().since(began) < HEAL_TIMEOUT, || {
            format!("cluster {cluster} has no new leader after {}", human::span(HEAL_TIMEOUT))
        })?;
        clock.sleep(POLL).await;
    }
}

/// Waits until the killed nodes are declared dead and every chunk has two copies on other nodes.
async fn await_repair(demo: &DemoEnvironment, client: &Client, killed: &[String]) -> Result<(), Failure> {
    demo.print_step("8. Wait for automatic repair")?;
    let clock = &demo.context.seams.clock;
    let began = clock.now();
    let mut died = None;
    loop {
        let status = client.monitoring().status().await?;
        let nodes = status.clusters.iter().flat_map(|cluster| &cluster.nodes);
        let dead = nodes.filter(|node| killed.contains(&node.member.name) && node.state == NodeState::Dead).count();
        if dead == killed.len() {
            let died = *died.get_or_insert_with(|| clock.now());
            if status.clusters.iter().all(|cluster| cluster.under_replicated_chunks == 0) {
                let elapsed = human::span(clock.now().since(died));
                return demo.print_result(&format!(
                    "every chunk has two copies again, {elapsed} after both nodes were declared dead"
                ));
            }
        }
        expect(clock.now().since(began) < COPIES_TIMEOUT, || {
            format!("after {} there are chunks with fewer than two copies", human::span(COPIES_TIMEOUT))
        })?;
        clock.sleep(POLL).await;
    }
}

async fn verify(demo: &DemoEnvironment, samples: &SampleFiles, large: &[Digest; 2]) -> Result<(), Failure> {
    demo.print_step("9. Read everything back with two nodes dead, and compare every byte")?;
    let back = demo.scratch_path("back");
    let to = format!("{}/", back.display());
    demo.dbfs(&["download", "-r", TREE, FIRST, SECOND, &to], Exit::Ok).await?;
    let small = samples.digests.iter().map(|(path, digest)| (back.join("files").join(path), digest));
    let large = ["large-1.bin", "large-2.bin"].iter().zip(large).map(|(name, digest)| (back.join(name), digest));
    for (file, expected) in small.chain(large) {
        let digest = sample_files::digest(&file)?;
        expect(digest == *expected, || format!("{} differs from its source", file.display()))?;
    }
    let files = count(samples.digests.len() + 2);
    demo.print_result(&format!("{files} read, all with the BLAKE3 digests of their sources"))
}

async fn update_and_delete(demo: &DemoEnvironment, client: &Client) -> Result<(), Failure> {
    demo.print_step("10. Update a file, read it, delete it")?;
    let (old, new) = (demo.scratch_path("note.txt"), demo.scratch_path("note-2.txt"));
    let write = |path: &Path, text: &str| {
        std::fs::write(path, text).map_err(|error| Failure::local("cannot write", path, &error))
    };
    write(&old, "the first version\n")?;
    write(&new, "the second version\n")?;
    let note = "/admin/note.txt";
    demo.dbfs(&["upload", &old.display().to_string(), note], Exit::Ok).await?;
    let first = client.stat(&path(note)?).await?;
    demo.dbfs(&["update", &new.display().to_string(), note], Exit::Ok).await?;
    demo.dbfs(&["cat", note], Exit::Ok).await?;
    let second = client.stat(&path(note)?).await?;
    let expected = sample_files::digest(&new)?;
    expect(second.digest() == Some(expected) && second.version() != first.version(), || {
        format!("{note} does not have its new content: {second:?}")
    })?;
    demo.dbfs(&["delete", note], Exit::Ok).await?;
    demo.dbfs(&["stat", note], Exit::NotFound).await?;
    demo.print_result("updated atomically, then deleted")
}

async fn share(demo: &DemoEnvironment) -> Result<(), Failure> {
    demo.print_step("11. Share a directory: a second user is denied, is granted access, and reads")?;
    let (source, copy) = (demo.scratch_path("plan.txt"), demo.scratch_path("plan-of-bob.txt"));
    std::fs::write(&source, "the shared plan\n").map_err(|error| Failure::local("cannot write", &source, &error))?;
    let (directory, file) = ("/admin/shared", "/admin/shared/plan.txt");
    demo.dbfs(&["upload", &source.display().to_string(), file], Exit::Ok).await?;
    let password = cli::secret::generate(&demo.scratch_path("bob.password"), &demo.context.seams.random)?;
    demo.dbfs_with(&[("DBFS_NEW_PASSWORD", &password)], &["user", "add", "bob"], Exit::Ok).await?;
    let bob = [("DBFS_USER", "bob"), ("DBFS_PASSWORD", &password)];
    let download = ["download", file, &copy.display().to_string()];
    demo.dbfs_with(&bob, &download, Exit::NotFound).await?;
    demo.print_result("bob is denied: a forbidden path looks like a missing one")?;
    demo.dbfs(&["grant", "add", directory, "--user", "bob", "--rights", "list,read"], Exit::Ok).await?;
    demo.dbfs_with(&bob, &download, Exit::Ok).await?;
    expect(sample_files::digest(&copy)? == sample_files::digest(&source)?, || format!("bob's copy of {file} differs"))?;
    demo.dbfs(&["audit", "--path", directory], Exit::Ok).await?;
    demo.print_result("bob read the file after the grant")
}

/// `dead` lists the nodes that earlier steps have killed.
async fn kill_cluster(demo: &mut DemoEnvironment, client: &Client, dead: &[String]) -> Result<(), Failure> {
    demo.print_step("15. Replicate a bucket, kill a whole cluster, and read every file of the bucket")?;
    let (source, back, remote) = (demo.scratch_path("records"), demo.scratch_path("records-back"), "/vault/records");
    std::fs::create_dir(&source).map_err(|error| Failure::local("cannot create", &source, &error))?;
    let name = |number: u64| format!("{number}.bin");
    let generate = |number| sample_files::generate(&source.join(name(number)), REPLICATED_SIZE, 10 + number);
    let digests: Vec<Digest> = (0..REPLICATED_FILES).map(generate).collect::<Result<_, _>>()?;
    demo.dbfs(&["bucket", "create", "vault"], Exit::Ok).await?;
    demo.dbfs(&["upload", "-r", &source.display().to_string(), remote], Exit::Ok).await?;
    demo.dbfs(&["bucket", "set", "vault", "--clusters", "2"], Exit::Ok).await?;
    let clock = demo.context.seams.clock.clone();
    let copied = clock.timeout(COPIES_TIMEOUT, demo.dbfs(&["replication", "status", "--wait"], Exit::Ok)).await;
    copied.ok_or_else(|| demo_failure(format!("files are still behind after {}", human::span(COPIES_TIMEOUT))))??;

    // Kill the cluster that serves the first file, so that the download has to fail over.
    let victim = client.files().placement(&path(remote)?.join(&name(0))?, None).await?.cluster;
    let cluster = demo.plan.clusters.iter().find(|cluster| Some(&cluster.name) == victim.as_ref()).cloned();
    let cluster = cluster.ok_or_else(|| demo_failure(format!("no cluster stores {remote}")))?;
    for node in cluster.nodes.iter().filter(|node| !dead.contains(&node.name)) {
        demo.processes.kill(&node.name)?;
    }
    let began = clock.now();
    demo.print_result(&format!("killed every node of cluster {}", cluster.name))?;
    demo.dbfs(&["download", "-r", remote, &back.display().to_string()], Exit::Ok).await?;
    let elapsed = human::span(clock.now().since(began));
    for (file, expected) in (0..).map(name).zip(&digests) {
        expect(sample_files::digest(&back.join(&file))? == *expected, || {
            format!("{remote}/{file} differs from its source")
        })?;
    }
    demo.print_result(&format!("{} read intact from the other cluster, {elapsed} after the kill", count(digests.len())))
}

fn node_name(status: &Report, cluster: &str, node: NodeId) -> Result<String, Failure> {
    let cluster = status.clusters.iter().find(|state| state.name == cluster);
    let found = cluster.and_then(|cluster| cluster.nodes.iter().find(|info| info.member.node == node));
    found.map(|info| info.member.name.clone()).ok_or_else(|| demo_failure(format!("status does not know node {node}")))
}

fn path(text: &str) -> Result<RemotePath, Failure> {
    Ok(text.parse()?)
}

fn count(files: usize) -> String {
    human::count(files as u64, "file")
}
