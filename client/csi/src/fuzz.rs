//! Fuzz targets for mount options and driver names.

use dbfs_tests::fuzz::{Target, run};

use crate::identity::{DEFAULT_NAME, parse_driver_name};
use crate::v1::volume_capability::access_mode::Mode;
use crate::volume::translate_options;

#[test]
fn mount_options_are_refused_or_have_one_meaning() {
    let examples = ["ro,noatime,cache-ttl=5s", "exclusive,cache_size=1.5GiB,uid=1000,umask=022,flush_interval=0"];
    run(&[Target::parser("mount options", examples, |bytes| {
        let Ok(flags) = translate_options(&String::from_utf8_lossy(bytes), Mode::SingleNodeWriter) else {
            return false;
        };
        let options: Vec<_> = flags.iter().map(|flag| flag.strip_prefix("--").unwrap()).collect();
        assert!(!options.concat().contains(['/', '\n', '\0']));
        assert_eq!(translate_options(&options.join(","), Mode::SingleNodeWriter).unwrap(), flags);
        true
    })]);
}

#[test]
fn driver_names_are_refused_or_are_plain_file_names() {
    run(&[Target::parser("driver name", [DEFAULT_NAME], |bytes| {
        let name = parse_driver_name(&String::from_utf8_lossy(bytes));
        name.inspect(|name| assert!(!name.starts_with('.') && !name.contains('/'))).is_ok()
    })]);
}
