//! The modes of the mount, and the steps that meet its delegations.

use client::names::ListOptions;
use mount::{AttributeChange, Errno, Time};

use super::Bucket;
use super::s3::elements;
use crate::mount::Mode;
use crate::mount::driver::{Driver, block_on};

impl Bucket {
    /// Lets the mount cache the whole bucket under a delegation, and then perhaps pauses, cuts off or kills it.
    pub(super) fn prepare_holder(&mut self) {
        self.mount.wait_for_delegation();
        self.check_mount_listing();
        for (path, _) in self.model.tree().iter().filter(|(_, file)| file.is_some()) {
            self.mount.read(path).unwrap();
        }
        self.mount.drop_caches();
        self.mount.enter_next_condition();
    }

    /// Makes a change in a mount, and waits until it is stored.
    pub(super) fn change_in_mount(&self, change: impl FnOnce(&Driver) -> Result<(), Errno>) -> Result<(), Errno> {
        if self.mode == Mode::Exclusive {
            // A lasting lease would refuse the other interfaces.
            let mount = Driver::attach(&self.client, self.path(""), Mode::Exclusive, |_| {}).unwrap();
            return change(&mount).and(mount.sync());
        }
        let list = self.pick([Self::list_in_library, Self::list_in_s3, Self::list_in_rest]).unwrap();
        self.mount.change(change, || list(self))
    }

    /// Call this after the mount has added or removed the name `path`. If the change was queued, the mount has stored
    /// the time of the directory, which makes it explicit. This makes that independent of timing.
    pub(super) fn touch_parent(&mut self, path: &str) {
        let Some((parent, _)) = path.rsplit_once('/').filter(|_| self.mode.has_queue()) else { return };
        let change = AttributeChange { modified: Some(Time::Now), ..AttributeChange::default() };
        self.change_in_mount(|mount| mount.set_attributes(parent, change).map(drop)).unwrap();
        self.model.directories.insert(parent.to_owned(), true);
    }

    fn list_in_library(&self) -> Vec<String> {
        let options = ListOptions { recursive: true, directories: true, ..ListOptions::default() };
        let entries = block_on(self.client.list(&self.path(""), options).all()).unwrap();
        entries.iter().map(|it| format!("{} {:?} {:?}", it.path, it.version(), it.metadata)).collect()
    }

    fn list_in_s3(&self) -> Vec<String> {
        let xml = self.s3.get("?versions").text();
        ["Key", "ETag"].map(|name| elements(&xml, name)).concat()
    }

    fn list_in_rest(&self) -> Vec<String> {
        let page = self.rest.get(&format!("/api/v1/list?recursive=true&path=/{}", self.name)).expect(200).json();
        page["items"].as_array().unwrap().iter().map(|it| format!("{} {}", it["path"], it["version"])).collect()
    }
}
