//! Webhooks while receivers and servers fail. `s3/test_webhooks.py` covers the command, the rules and the requests.

pub(crate) mod receiver;

use dbfs_tests::{Installation, Shape, until};

use receiver::{Answer, Receiver, key_of};

#[test]
fn failing_receiver_is_reported_and_gets_its_backlog_in_order_after_a_restart() {
    let mut installation = Installation::start_with_gateways(Shape::SMALLEST, 1, &[]);
    let file = installation.scratch().join("file");
    std::fs::write(&file, "content").unwrap();
    let keys = ["c", "a", "b"];
    let subscribe_and_upload = |bucket: &str, answer: Answer| {
        let receiver = Receiver::start();
        receiver.set_answer(answer);
        installation.run(["bucket", "create", bucket]).ok();
        receiver.subscribe(&installation, bucket);
        // A write or delivery that waited for a hanging request would outlast the test's patience.
        installation.run(["webhook", "add", bucket, &receiver.url(), "--replace", "--request-timeout", "5m"]).ok();
        for key in keys {
            installation.run(["upload", file.to_str().unwrap(), &format!("/{bucket}/{key}")]).ok();
            until("the first request", || receiver.requests() > 0);
        }
        receiver
    };
    let hanging = subscribe_and_upload("hanging", Answer::Hang);
    let refusing = subscribe_and_upload("refusing", Answer::Refuse);
    let working = subscribe_and_upload("working", Answer::Accept);
    until("the events of the working receiver", || working.created_keys().len() == keys.len());
    until("the failure in the status", || installation.run(["status"]).out.contains("webhook refusing is failing"));
    let listed = installation.run(["webhook", "list"]).ok();
    assert!(listed.out.contains("failing") && listed.err.contains("503"), "{}{}", listed.out, listed.err);

    installation.process("supernode-1").kill();
    hanging.set_answer(Answer::Accept);
    refusing.set_answer(Answer::Accept);
    installation.start_missing();
    for receiver in [&hanging, &refusing] {
        until("the backlog", || receiver.created_keys().len() == keys.len());
        let mut received = Vec::from_iter(receiver.records().iter().map(key_of));
        received.dedup();
        assert_eq!(received[..keys.len()], keys);
    }
    until("all webhooks to be up to date", || {
        installation.run(["webhook", "list"]).out.matches("up to date").count() == 3
    });
}
