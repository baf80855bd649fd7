//! Fuzz targets for the names of volumes and the parameters of a StorageClass.

use dbfs_tests::fuzz::{Target, run};

use super::parameters;
use super::volume_id::VolumeId;

#[test]
fn every_volume_name_gives_a_valid_bucket_name() {
    run(&[Target::parser("volume name", ["pvc-1", "A/b", &"a".repeat(52), &"a".repeat(53)], |bytes| {
        let name = String::from_utf8_lossy(bytes);
        assert_eq!(VolumeId::parse("csi.dbfs", &name), None);
        let id = VolumeId::of_name("csi.dbfs", &name);
        proto::account::check_name(id.path().bucket().unwrap()).unwrap();
        assert_eq!(VolumeId::parse("csi.dbfs", id.as_str()), Some(id));
        true
    })]);
}

#[test]
fn parameters_never_set_the_owner_or_the_quota() {
    run(&[Target::parser("parameters", ["copies:3\nerasure:4+2\nsnapshots:daily=7\ntrash:1d"], |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let pairs = text.lines().filter_map(|line| line.split_once(':'));
        let config = parameters::parse(&pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect());
        config.inspect(|config| assert!(config.owner.is_none() && config.quota_bytes.is_none())).is_ok()
    })]);
}
