//! The list of file name extensions that a bucket allows.
//!
//! These rules run when the supernodes apply their Raft log, so changing a rule needs a new feature level. Extensions
//! are ASCII, because Unicode case tables differ between builds.

const EXTENSIONS_MAX: usize = 100;
const EXTENSION_BYTES_MAX: usize = 32;

/// Returns the extensions in lower case and without leading dots. Removes duplicates.
///
/// # Errors
/// A message for the user, if an extension is invalid or there are too many.
pub fn normalize<'a>(given: impl IntoIterator<Item = &'a str>) -> Result<Vec<String>, String> {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_+".contains(&byte))
    };
    let mut extensions = Vec::new();
    for (index, text) in given.into_iter().map(str::trim).enumerate() {
        let extension = text.strip_prefix('.').unwrap_or(text).to_ascii_lowercase();
        if index >= EXTENSIONS_MAX || extension.len() > EXTENSION_BYTES_MAX {
            return Err(format!(
                "a bucket allows at most {EXTENSIONS_MAX} extensions of {EXTENSION_BYTES_MAX} bytes each"
            ));
        }
        if !extension.split('.').all(is_word) {
            return Err(format!("'{}' is not an extension such as pdf or tar.gz", text.escape_default()));
        }
        if !extensions.contains(&extension) {
            extensions.push(extension);
        }
    }
    Ok(extensions)
}

/// Whether `name` has one of the normalized `extensions`. An empty list allows every name.
pub fn allow(extensions: &[String], name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    extensions.is_empty() || extensions.iter().filter_map(|it| name.strip_suffix(it)).any(|stem| stem.ends_with('.'))
}
