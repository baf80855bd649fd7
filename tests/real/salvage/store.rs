//! A running installation that is the source or the target of a salvage.

use client::Client;
use client::upload::{Source, UploadOptions};
use dbfs_tests::{Installation, Ran, Shape};
use proto::objects::v1::{self as wire, Attributes};
use proto::objects::{Purpose, path_of_key};

use super::stopped::StoppedInstallation;
use crate::clients::connect;
use crate::mount::driver::block_on;
use crate::settings::SMALL_SEGMENTS;
use crate::sharing::actor::Actor;

pub(super) const SHAPE: Shape = Shape { supernodes: 1, clusters: 1, nodes: 2 };

/// An installation, as its administrator sees it by key.
pub(super) struct Store {
    pub(super) client: Client,
    pub(super) admin: Actor,
    pub(super) installation: Installation,
}

impl Store {
    pub(super) fn start() -> Self {
        let installation = Installation::start_with(SHAPE, SMALL_SEGMENTS);
        Self { client: block_on(connect(&installation)), admin: Actor::admin(&installation), installation }
    }

    pub(super) fn stop(mut self) -> StoppedInstallation {
        self.installation.kill_all();
        StoppedInstallation::copy_of(&self.installation.data())
    }

    pub(super) fn stop_cleanly(self) -> StoppedInstallation {
        self.installation.run(["down", "--data", self.installation.data().to_str().unwrap()]).ok();
        self.stop()
    }

    pub(super) fn salvage(&self, code: i32, source: &StoppedInstallation, options: &str) -> Ran {
        self.admin.exits(code, &format!("salvage {} --to / {options}", source.path("data").display()))
    }

    /// Returns the id of the new version.
    pub(super) fn put_with(&self, bucket: &str, key: &str, text: &str, attributes: Attributes) -> u64 {
        let tags = vec![wire::Pair::new("length", text.len().to_string())];
        let attributes = Some(Attributes { tags, ..attributes });
        let purpose = Purpose::Object(wire::ObjectWrite { key: key.into(), attributes, ..Default::default() });
        let metadata = [("colour".into(), text.chars().take(5).collect())].into();
        let options = UploadOptions { metadata, purpose: Some(Box::new(purpose)), ..Default::default() };
        let path = path_of_key(bucket, key).unwrap();
        block_on(self.client.upload(Source::bytes(text.as_bytes().to_vec()), &path, options)).unwrap().version.get()
    }

    pub(super) fn put(&self, bucket: &str, key: &str, text: &str) {
        self.put_with(bucket, key, text, Attributes::default());
    }
}
