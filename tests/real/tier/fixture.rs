//! The part of a fixture that uses a tier: one moved file, and the objects of the S3 bucket.

use dbfs_tests::{Caller, Installation, S3Server, until};

use super::objects::Objects;
use super::proxy::Proxy;

/// The directory of a fixture that holds the objects. A `+` in their file names stands for a slash.
pub(crate) const OBJECTS: &str = "s3";
pub(crate) const MOVED: &str = "/cold/moved";
const LENGTH: u64 = 70_000;
/// The host of the tier's endpoint, which is saved in the fixture. Only [`write`] listens on this host, so an unpacked
/// fixture cannot contact the S3 server of another test.
const HOST: &str = "127.0.33.1";

pub(crate) fn write(installation: &Installation, caller: &Caller) {
    let server = S3Server::start().unwrap();
    let proxy = Proxy::start(HOST, &server);
    let run = |line: &str| caller.run(line.split(' ')).ok();
    installation.generate(LENGTH, 2);
    run(&format!("tier add cold {}", server.flags().join(" ").replace(&server.endpoint(), &proxy.endpoint())));
    run("bucket create cold");
    run("bucket set cold --tier cold --tier-mode move");
    run(&format!("upload {} {MOVED}", installation.source()));
    until("the move", || run(&format!("placement --json {MOVED}")).json()["chunks"][0]["copies"][0].is_null());
    let directory = installation.data().join(OBJECTS);
    std::fs::create_dir(&directory).unwrap();
    for (name, content) in Objects::open(&server, S3Server::BUCKET).read_all("chunks") {
        std::fs::write(directory.join(name.replace('/', "+")), content).unwrap();
    }
}

/// If the fixture has objects, puts them into a new S3 server and reads the moved file from there.
pub(crate) fn check(installation: &Installation) {
    let Ok(files) = std::fs::read_dir(installation.data().join(OBJECTS)) else { return };
    let Some(server) = S3Server::start() else { return };
    let objects = Objects::open(&server, S3Server::BUCKET);
    for file in files.map(Result::unwrap) {
        objects.put(&file.file_name().to_str().unwrap().replace('+', "/"), &std::fs::read(file.path()).unwrap());
    }
    installation.run(format!("tier add cold --replace {}", server.flags().join(" ")).split(' ')).ok();
    installation.wait_for_download(MOVED, &installation.generate(LENGTH, 2));
}
