//! The configuration, master key and identity of a new server, for `dbfs node join` and `dbfs cluster add`.

use std::path::{Path, PathBuf};

use chunkserver::config::Addresses;
use chunkstore::config::DirectoryConfig;
use cli::context::Context;
use cli::encryption::ask_servers;
use cli::output::failure::Failure;
use client::names::Report;
use common::tls::{CertificateContent, Identity, Role};
use proto::error::ErrorCode;
use role::config::Config;
use role::key_source::KeySource;

use crate::cert;
use crate::local::layout::absolute;
use crate::machine::record::endpoint;

pub(crate) const CONTROL_PORT: u16 = 7101;
const DATA_PORT: u16 = 7102;
const RESP_PORT: u16 = 7103;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct KeyArgs {
    /// The file with the master keys. Default: the keys of `dbfs up`, if it runs the installation
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// A command that prints the master keys. It is split at spaces, and runs without a shell
    #[arg(long, value_name = "COMMAND", conflicts_with = "key_file")]
    key_command: Option<String>,
    /// Configure no master key, even if other servers encrypt their data
    #[arg(long, conflicts_with_all = ["key_file", "key_command"])]
    unencrypted: bool,
}

impl KeyArgs {
    /// The source of the new server's keys. `inherited` is the source of the other servers, if it is known.
    /// Errors: the keys cannot be read, or none are given although a server of `installation` encrypts.
    pub(crate) async fn choose(
        &self,
        context: &Context,
        inherited: Option<KeySource>,
        installation: Option<&Report>,
    ) -> Result<KeySource, Failure> {
        if self.unencrypted {
            return Ok(KeySource::default());
        }
        let named = KeySource {
            key_file: self.key_file.as_deref().map(absolute).transpose()?.unwrap_or_default(),
            key_command: self.key_command.iter().flat_map(|it| it.split_whitespace()).map(str::to_owned).collect(),
        };
        if let Some(source) = Some(named).filter(KeySource::is_set).or(inherited) {
            source.load(context).await?;
            return Ok(source);
        }
        if let Some(installation) = installation
            && let Some(server) = ask_servers(context, installation).await?.iter().find(|it| it.key_id.is_some())
        {
            let message = format!("{} encrypts its data, so new servers need a master key too", server.name);
            return Err(Failure::of(ErrorCode::MasterKey, message)
                .hint("pass --key-file or --key-command; to stop encrypting, pass --unencrypted"));
        }
        Ok(KeySource::default())
    }
}

/// The place of a new node.
pub(crate) struct NewNode<'a> {
    pub(crate) cluster: &'a str,
    pub(crate) name: &'a str,
    /// An absolute path.
    pub(crate) directory: &'a Path,
    pub(crate) host: &'a str,
    pub(crate) control: Option<u16>,
    pub(crate) data: Option<u16>,
    pub(crate) disks: Vec<PathBuf>,
}

impl NewNode<'_> {
    /// The node's configuration, without the settings of its Raft group.
    pub(crate) fn configure(self, installation: &Report) -> Result<Config, Failure> {
        let mut config = Config::default();
        let own = &mut config.chunkserver;
        self.cluster.clone_into(&mut own.cluster);
        self.name.clone_into(&mut own.node);
        own.data_dir = self.directory.join("data");
        own.identity_dir = self.directory.join("identity");
        own.listen = Addresses {
            control: endpoint(self.host, self.control.unwrap_or(CONTROL_PORT)),
            data: endpoint(self.host, self.data.unwrap_or(DATA_PORT)),
        };
        // Use the standard port for the Redis protocol only if no ports were given. Explicit ports suggest that several
        // nodes share the machine, so the node chooses a free port in that case, and keeps it.
        if self.control.is_none() && self.data.is_none() {
            own.kv.listen = endpoint(self.host, RESP_PORT);
        }
        own.supernodes = installation.names.members.iter().map(|member| member.control.clone()).collect();
        let disks = if self.disks.is_empty() { vec![self.directory.join("disk")] } else { self.disks };
        let entry = |path: PathBuf| Ok(DirectoryConfig { path: absolute(&path)?, capacity_bytes: None });
        own.store.directories = disks.into_iter().map(entry).collect::<Result<_, Failure>>()?;
        Ok(config)
    }
}

/// Refuses to overwrite the configuration `file`.
pub(crate) fn check_absent(file: &Path) -> Result<(), Failure> {
    if file.exists() {
        let message = format!("{} already exists and was not changed", file.display());
        return Err(Failure::of(ErrorCode::Exists, message).hint("use another directory for another node"));
    }
    Ok(())
}

/// Issues the identity from the CA in `ca`. Without a CA, validates the existing identity.
pub(crate) fn issue_identity(ca: Option<&Path>, role: Role, host: &str, identity: &Path) -> Result<(), Failure> {
    match ca {
        Some(ca) => cert::identity::issue(ca, &CertificateContent::new(role, &[host.to_owned()]), identity),
        None => check_identity(identity),
    }
}

pub(crate) fn check_identity(identity: &Path) -> Result<(), Failure> {
    Identity::load(identity).map(drop).map_err(|error| {
        let hint = format!(
            "pass --ca-dir, or run `dbfs cert issue` elsewhere and copy the identity to {}",
            identity.display()
        );
        Failure::of(ErrorCode::Identity, common::error::chain(&error)).hint(hint)
    })
}
