//! Bytes that only the servers have reach the recovery directory, even if they cannot be read for a while (P15).

use client::Client;
use dbfs_tests::{Installation, Shape, until};
use mount::Errno;

use super::driver::{Driver, OpenFile, REPLACE, block_on};
use super::{Mode, SIZES, User, assert_same, limit_space, random_bytes};
use crate::clients::connect;
use crate::rights::calls::PASSWORD;
use crate::settings::{Overrides, SMALL_CHUNKS};

const SHORT_TICKETS: Overrides = &[("DBFS__SUPERNODE__TIMINGS__UPLOAD_TICKET_LIFETIME", "3s")];
/// The supernodes refuse it with the same code as an expired token.
const INVALID_TOKEN: &str = "expired";

/// A mount whose login has expired, with an open file that exceeds the staging space.
struct ExpiredMount {
    mount: Driver,
    file: OpenFile,
    content: Vec<u8>,
    client: Client,
}

impl ExpiredMount {
    fn new(installation: &Installation, mode: Mode, name: &str) -> Self {
        let client = block_on(connect(installation));
        let mount = Driver::attach(&client, "/admin".parse().unwrap(), mode, limit_space).unwrap();
        let content = random_bytes(10 << 20, 1);
        let file = mount.create(name, REPLACE).unwrap();
        mount.sync().unwrap();
        file.write_at(0, &content).unwrap();
        client.connection().set_token(INVALID_TOKEN.to_owned());
        until("the end of the ticket", || file.read_at(0, 1) == Err(Errno::ACCESS));
        Self { mount, file, content, client }
    }
}

fn start_installation() -> Installation {
    Installation::with_one_supernode(Shape::ONE_CLUSTER, &[SMALL_CHUNKS, SHORT_TICKETS].concat())
}

fn log_in(installation: &Installation, client: &Client) {
    block_on(client.login("admin", &installation.admin_password())).unwrap();
}

/// Closes `file`, and waits for the first attempt of its rescue.
fn close_without_login(mount: &Driver, file: OpenFile) {
    assert_eq!(file.close(), Err(Errno::ACCESS));
    block_on(mount.filesystem.store_closed_files()).unwrap();
}

#[test]
fn sent_chunks_outlast_an_expired_login() {
    let installation = start_installation();

    let ExpiredMount { mount, file, content, client } = ExpiredMount::new(&installation, Mode::Shared, "closed");
    close_without_login(&mount, file);
    let copy = mount.recovery_directory().join("admin/closed");
    assert!(copy.with_extension("partial").exists() && !copy.exists());
    log_in(&installation, &client);
    until("the complete copy", || !copy.with_extension("partial").exists());
    assert!(mount.unmount_and_read_unsaved() == [("closed".to_owned(), content)]);

    let ExpiredMount { mount, file, content, client } = ExpiredMount::new(&installation, Mode::Shared, "synced");
    assert_eq!(file.fsync(), Err(Errno::ACCESS));
    log_in(&installation, &client);
    file.fsync().and(file.close()).unwrap();
    assert_same(&mount.read("synced").unwrap(), &content, "the stored file");
    mount.unmount();

    let ExpiredMount { mut mount, file, .. } = ExpiredMount::new(&installation, Mode::Shared, "unmounted");
    close_without_login(&mount, file);
    assert_eq!(mount.close().failure.unwrap(), "1 of them could not be read back from the servers completely");
}

#[test]
fn sent_chunks_of_a_refused_publication_outlast_an_expired_login() {
    let installation = start_installation();
    let ExpiredMount { mount, file, content, client } = ExpiredMount::new(&installation, Mode::NoDelegations, "f");
    log_in(&installation, &client);
    installation.run(["bucket", "set", "admin", "--max-file-size", "10"]).ok();
    // The rescue cannot begin until the login has expired again.
    std::fs::write(mount.recovery_directory(), "").unwrap();
    assert_eq!(file.close(), Err(Errno::FBIG));
    block_on(mount.filesystem.store_closed_files()).unwrap();
    client.connection().set_token(INVALID_TOKEN.to_owned());
    std::fs::remove_file(mount.recovery_directory()).unwrap();

    let copy = mount.recovery_directory().join("admin/f");
    until("the first attempt", || copy.with_extension("partial").exists() || copy.exists());
    log_in(&installation, &client);
    assert!(mount.unmount_and_read_unsaved() == [("f".to_owned(), content)]);
}

#[test]
fn sent_chunks_are_rescued_despite_the_lease_of_another_mount() {
    let installation = start_installation();
    let other = block_on(connect(&installation));
    for mode in [Mode::NoDelegations, Mode::Exclusive] {
        let name = format!("{mode:?}");
        let ExpiredMount { mut mount, file: _open, content, client } = ExpiredMount::new(&installation, mode, &name);
        if mode == Mode::Exclusive {
            block_on(other.mounts().break_lease(mount.filesystem.id())).unwrap();
        }
        let holder = Driver::attach(&other, "/admin".parse().unwrap(), Mode::Exclusive, |_| {}).unwrap();
        log_in(&installation, &client);
        let copy = mount.close().recovery_directory.unwrap().join("admin").join(&name);
        assert_same(&std::fs::read(copy).unwrap(), &content, &name);
        holder.unmount();
    }
}

#[test]
fn copy_gets_its_unchanged_bytes_after_a_new_login() {
    let user = User::new("rescue-login");
    let mount = user.mount(Mode::NoDelegations);
    // The mount has neither the bytes nor a ticket of a large version that it has just stored.
    let mut content = random_bytes(SIZES[2], 1);
    let file = mount.create("f", REPLACE).unwrap();
    file.write_at(0, &content).and(file.fsync()).unwrap();
    file.write_at(0, b"new").unwrap();
    content[..3].copy_from_slice(b"new");
    user.client.connection().set_token(INVALID_TOKEN.to_owned());
    close_without_login(&mount, file);
    assert!(mount.recovery_directory().join(&user.name).join("f.partial").exists());
    block_on(user.client.login(&user.name, PASSWORD)).unwrap();
    assert!(mount.unmount_and_read_unsaved() == [("f".to_owned(), content)]);
}
