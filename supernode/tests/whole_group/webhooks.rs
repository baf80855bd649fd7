//! Deliveries to receivers whose every reply the test chooses.

use std::time::Duration;

use dbfs_tests::eventually;
use proto::names::v1::RenameRequest;
use proto::objects::v1 as objects;
use proto::objects::v1::objects_client::ObjectsClient;
use proto::webhooks::v1 as wire;
use proto::webhooks::v1::webhooks_client::WebhooksClient;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::Channel;

use crate::support::{Client, Supernode, opened, small};

const PATIENCE: Duration = Duration::from_secs(60);

struct Receiver(TcpListener);

impl Receiver {
    /// Adds or replaces the webhook `name`. Its requests do not time out during a test.
    async fn register(channel: &Channel, root: &Client, name: &str, batch_records: u32) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Some(wire::Target {
            url: format!("http://{}/events", listener.local_addr().unwrap()),
            secret: "sixteen bytes or more".into(),
            batch_records,
            timeout_millis: 300_000,
            ..Default::default()
        });
        let action = Some(wire::change::Action::Add(wire::Add { target, replace: true, keep_secret: false }));
        let change = Some(wire::Change { name: name.into(), action });
        let request = wire::ChangeWebhookRequest { change, dry_run: false };
        let mut client = WebhooksClient::new(channel.clone());
        eventually("the webhook", async || opened(client.change_webhook(root.request(request.clone())).await)).await;
        Self(listener)
    }

    /// Checks the keys of the next request, and leaves it unanswered.
    async fn expect(&self, keys: &[&str]) -> TcpStream {
        let accepted = tokio::time::timeout(PATIENCE, self.0.accept()).await;
        let mut stream = BufReader::new(accepted.expect("a request").unwrap().0);
        let mut head = String::new();
        while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
        assert!(head.starts_with("POST /events "), "{head}");
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
        let mut body = vec![0; length.parse().unwrap()];
        stream.read_exact(&mut body).await.unwrap();
        let body: Value = serde_json::from_slice(&body).unwrap();
        let records = body["Records"].as_array().unwrap().iter();
        assert_eq!(records.map(|record| record["s3"]["object"]["key"].as_str().unwrap()).collect::<Vec<_>>(), keys);
        stream.into_inner()
    }

    async fn answer(&self, keys: &[&str], status: u16) {
        let reply = format!("HTTP/1.1 {status} Test\r\nlocation: /elsewhere\r\nconnection: close\r\n\r\n");
        self.expect(keys).await.write_all(reply.as_bytes()).await.unwrap();
    }
}

async fn subscribe(channel: &Channel, root: &Client, webhooks: &[&str]) {
    let rule = |name: &&str| wire::Rule {
        arn: proto::webhooks::arn(name),
        events: vec!["s3:ObjectCreated:*".into(), "s3:ObjectRemoved:*".into()],
        ..Default::default()
    };
    let action = objects::change::Action::SetNotifications(wire::Rules { rules: webhooks.iter().map(rule).collect() });
    let changes = vec![objects::Change { bucket: "root".into(), action: Some(action), ..Default::default() }];
    let request = root.request(objects::ChangeObjectsRequest { changes });
    let reply = opened(ObjectsClient::new(channel.clone()).change_objects(request).await).unwrap();
    assert_eq!(reply.outcomes[0].refusal, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_event_is_repeated_in_order_and_a_hung_receiver_delays_no_other() {
    let (installation, supernode, root, cluster) = small().await;
    let channel = installation.channel(&supernode.address);
    let hung = Receiver::register(&channel, &root, "hung", 1).await;
    let shaky = Receiver::register(&channel, &root, "shaky", 1).await;
    subscribe(&channel, &root, &["hung", "shaky"]).await;
    cluster.put(&root, "/root/a").await;
    let _unanswered = hung.expect(&["a"]).await;
    root.rename(RenameRequest { from: "/root/a".into(), to: "/root/b".into(), ..Default::default() }).await.unwrap();
    for key in ["a", "b", "a"] {
        shaky.answer(&[key], if key == "a" { 500 } else { 307 }).await;
        shaky.answer(&[key], 204).await;
    }

    let replacement = Receiver::register(&channel, &root, "hung", 2).await;
    replacement.answer(&["a", "b"], 200).await;
    replacement.answer(&["a"], 200).await;
    supernode.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_repeats_the_unanswered_event_but_not_the_committed_one() {
    let (installation, supernode, root, cluster) = small().await;
    let channel = installation.channel(&supernode.address);
    let receiver = Receiver::register(&channel, &root, "hook", 1).await;
    subscribe(&channel, &root, &["hook"]).await;
    cluster.put(&root, "/root/a").await;
    receiver.answer(&["a"], 200).await;
    cluster.put(&root, "/root/b").await;
    let _unanswered = receiver.expect(&["b"]).await;
    supernode.stop().await;

    let supernode = Supernode::start(installation.config("s1")).await;
    receiver.answer(&["b"], 200).await;
    supernode.stop().await;
}
