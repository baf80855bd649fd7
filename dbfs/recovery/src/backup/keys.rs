//! Finds the master keys for writing or reading a backup when no server configuration is given.

use std::path::Path;

use cli::context::Context;
use cli::output::failure::Failure;
use common::encryption::MasterKeys;
use install::local::encrypt::configured_source;
use install::local::layout::InstallationDir;

/// Returns the keys in `file` if it is given. Otherwise returns the keys of the profile's installation, if that
/// installation is encrypted and was created by `dbfs up` or `dbfs server`.
pub(super) async fn load(context: &Context, file: Option<&Path>) -> Result<Option<MasterKeys>, Failure> {
    if let Some(file) = file {
        return Ok(Some(MasterKeys::read_file(file)?));
    }
    let directory = context.target(None)?.profile.and_then(|(_, profile)| profile.data_dir);
    match directory.and_then(|directory| configured_source(context, &InstallationDir::new(directory))) {
        Some(source) => source.load(context).await,
        None => Ok(None),
    }
}
