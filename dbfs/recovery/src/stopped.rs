//! Opens the data of a stopped server, for the commands that repair it on its own machine.

use std::path::Path;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use common::time::Clock;
use consensus::Error as GroupError;
use consensus::rebuild::{Rebuild, StoppedMember, Survey};
use proto::error::ErrorCode;
use role::config::{self, Config};

/// The configuration of one supernode or node.
pub(crate) struct Server {
    /// `supernodes`, or the name of its cluster.
    pub(crate) group: String,
    config: Config,
}

impl Server {
    /// The servers in `file` that belong to one of `groups`, or to any group if `groups` is empty. One file can
    /// configure both roles.
    pub(crate) fn load(
        context: &Context,
        file: &Path,
        set: &[String],
        groups: &[String],
    ) -> Result<Vec<Self>, Failure> {
        let mut config = config::load(file, &context.environment, set)?;
        config.set_default_host();
        Ok(Self::of_config(&config, groups))
    }

    /// Like [`Server::load`], for all members of a machine of `dbfs server`.
    pub(crate) fn of_machine(configs: &[Config], groups: &[String]) -> Vec<Self> {
        configs.iter().flat_map(|config| Self::of_config(config, groups)).collect()
    }

    fn of_config(config: &Config, groups: &[String]) -> Vec<Self> {
        let roles = [
            (proto::SUPERNODES, &config.supernode.data_dir),
            (config.chunkserver.cluster.as_str(), &config.chunkserver.data_dir),
        ];
        let configured = roles.into_iter().filter(|(group, data)| !group.is_empty() && !data.as_os_str().is_empty());
        let servers = configured.map(|(group, _)| Self { group: group.to_owned(), config: config.clone() });
        servers.filter(|server| groups.is_empty() || groups.contains(&server.group)).collect()
    }

    /// For how long mounts may answer from their caches after the server's group has stopped.
    pub(crate) fn delegation_trust(&self) -> Duration {
        let is_supernode = self.group == proto::SUPERNODES;
        if is_supernode { self.config.supernode.timings.delegation_trust.get() } else { Duration::ZERO }
    }

    pub(crate) fn name(&self) -> &str {
        if self.group == proto::SUPERNODES { &self.config.supernode.name } else { &self.config.chunkserver.node }
    }

    /// Asks the server, which must run, about its group. `None` if it does not answer.
    pub(crate) async fn survey(&self, context: &Context) -> Result<Option<Survey>, Failure> {
        let seams = role::seams(context, None);
        let settings = match self.group == proto::SUPERNODES {
            true => supernode::member_settings(&self.config.supernode, &seams),
            false => chunkserver::member_settings(&self.config.chunkserver, &seams),
        };
        let settings = settings.map_err(|error| node_failure(&error))?;
        Survey::take(&settings).await.map_err(group_failure)
    }

    /// Locks the server's data directory.
    pub(crate) async fn open(&self, context: &Context) -> Result<StoppedMember, Failure> {
        // Only the server's own user may read its files (P9).
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
        let seams = role::seams(context, self.config.encryption.load(context).await?);
        let opened = if self.group == proto::SUPERNODES {
            let own = &self.config.supernode;
            role::check_startup(own.validate(), &own.identity_dir, &own.data_dir)?;
            role::check_owner(&own.data_dir)?;
            supernode::open_stopped(own, &seams)
        } else {
            let own = &self.config.chunkserver;
            role::check_startup(own.validate(), &own.identity_dir, &own.data_dir)?;
            role::check_owner(&own.data_dir)?;
            own.store.directories.iter().try_for_each(|disk| role::check_owner(&disk.path))?;
            chunkserver::open_stopped(own, &seams).await
        };
        opened.map_err(|error| node_failure(&error))
    }
}

/// Completes a rebuild once no mount trusts a delegation that the rebuilt group lacks, and so could not recall (P2).
pub(crate) async fn commit_rebuild(rebuild: Rebuild, delegation_trust: Duration) -> Result<(), Failure> {
    Clock::real().sleep(delegation_trust).await;
    rebuild.commit().map_err(group_failure)
}

pub(crate) fn group_failure(error: GroupError) -> Failure {
    node_failure(&chunkserver::Error::Group(error))
}

pub(crate) fn node_failure(error: &chunkserver::Error) -> Failure {
    match error {
        chunkserver::Error::Config(invalid) => Failure::of(ErrorCode::Config, invalid.to_string()),
        chunkserver::Error::Group(GroupError::Retry { reason }) => Failure::of(ErrorCode::NoLeader, reason.clone()),
        chunkserver::Error::Group(GroupError::Settings { reason }) => Failure::of(ErrorCode::Config, reason.clone()),
        error => role::role_failure("node", error.kind(), error),
    }
}
