//! Fuzz targets for the ARNs of rules and the settings of targets.

use common::time::WallTime;
use dbfs_tests::fuzz::{Target, run};
use prost::Message;
use proto::webhooks::{arn, name_in_arn, v1 as wire};

use super::core::target;

#[test]
fn arns_are_refused_or_name_one_webhook() {
    let parse = |bytes: &[u8]| {
        let name = str::from_utf8(bytes).ok().and_then(name_in_arn);
        name.inspect(|name| assert_eq!(name_in_arn(&arn(name)), Some(*name))).is_some()
    };
    let examples = ["arn:minio:sqs::_:webhook", "arn:aws:sns:eu-west-1:1:Jobs", "arn:aws:lambda:::function:a.b"];
    run(&[Target::parser("ARN", examples, parse)]);
}

#[test]
fn targets_are_refused_or_give_valid_headers() {
    let parse = |bytes: &[u8]| {
        let parsed = wire::Target::decode(bytes).ok().and_then(|wire| target::Target::try_from(&wire).ok());
        let Some(parsed) = parsed else { return false };
        for (_, value) in parsed.headers("{}", WallTime::from_millis(0)) {
            assert!(value.is_ascii() && !value.contains(char::is_control), "{value:?}");
        }
        true
    };
    run(&[Target::parser("webhook target", [super::tests::target().encode_to_vec()], parse)]);
}
