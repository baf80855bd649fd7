//! Keeps the machine's user logged in as an administrator.

use cli::context::Context;
use cli::options::server_profiles;
use cli::output::failure::Failure;
use client::profile::Profile;

use super::data_dir::DataDir;

const NAME: &str = "server";

/// Saves `profile` in the data directory and among the user's profiles. `is_first` is set once per start.
pub(super) fn save(context: &Context, data: &DataDir, profile: &Profile, is_first: bool) -> Result<(), Failure> {
    // The user of a service or a container has no writable home. Commands then use the data directory's profile.
    if let Ok(store) = context.environment.profiles() {
        let name = context.options.profile.as_deref().unwrap_or(NAME);
        let _ = store.update(|all| {
            let owner = all.profiles.get(name).map(|stored| &stored.data_dir);
            let is_own = owner == Some(&profile.data_dir);
            // A profile without a directory is from `dbfs login`, and is never overwritten.
            if !is_own && (owner == Some(&None) || !is_first) {
                return;
            }
            if !is_own {
                all.default = Some(name.to_owned());
            }
            all.profiles.insert(name.to_owned(), profile.clone());
        });
    }
    Ok(server_profiles(data.path()).update(|all| drop(all.profiles.insert(NAME.to_owned(), profile.clone())))?)
}
