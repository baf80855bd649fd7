//! Reads and checks the passwords of the users that `dbfs apply` creates. Writes nothing.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use proto::account::check_password;
use rustix::fs::{Access, access};

use super::desired::{DesiredState, invalid_entry};
use super::step::{Action, Kind, Step};
use crate::output::console::Console;
use crate::output::failure::Failure;
use crate::secret;

/// The password of a new user.
pub(super) enum Password {
    Known(String),
    /// The password file does not exist yet. A generated password is written to it before the user is created, so that
    /// the password cannot be lost.
    Missing(PathBuf),
}

/// Returns the passwords of all users that `steps` create, by name. `label` names the YAML file in messages, and
/// password files are relative to `directory`.
pub(super) fn read<'a>(
    console: &Console,
    desired: &'a DesiredState,
    label: &str,
    steps: &[Step],
    directory: &Path,
) -> Result<BTreeMap<&'a str, Password>, Failure> {
    let is_new = |name: &str| {
        steps.iter().any(|step| step.kind == Kind::User && step.action == Action::Create && step.name == name)
    };
    let mut passwords = BTreeMap::new();
    let mut generated = BTreeMap::new();
    for user in desired.users.iter().filter(|user| is_new(&user.name.value)) {
        let Some(file) = &user.password_file else { continue };
        let (name, file) = (user.name.value.as_str(), directory.join(file));
        let password = if user.generate_password && matches!(file.try_exists(), Ok(false)) {
            let target = check_creatable(&file).map_err(|error| Failure::local("cannot write", &file, &error))?;
            if let Some(other) = generated.insert(target, name) {
                let reason = format!("the generated password would overwrite that of {other} in {}", file.display());
                return Err(invalid_entry(label, &user.name, &reason));
            }
            Password::Missing(file)
        } else {
            let password = secret::read_file(console, &file, "password")?;
            check_password(&password)
                .map_err(|reason| invalid_entry(label, &user.name, &format!("{}: {reason}", file.display())))?;
            Password::Known(password)
        };
        passwords.insert(name, password);
    }
    Ok(passwords)
}

/// Checks that the missing `file` can be created, and returns its canonical path.
fn check_creatable(file: &Path) -> io::Result<PathBuf> {
    let name = file.file_name().filter(|_| !file.as_os_str().as_encoded_bytes().ends_with(b"/"));
    let name = name.ok_or(io::ErrorKind::IsADirectory)?;
    let directory = common::disk::parent(file).canonicalize()?;
    access(directory.as_path(), Access::WRITE_OK | Access::EXEC_OK)?;
    Ok(directory.join(name))
}
