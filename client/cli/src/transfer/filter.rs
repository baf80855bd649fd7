//! Reads `--include`, `--exclude` and `--exclude-from`, and builds the [`Selection`] of one tree from them.
//!
//! Invariant: a pattern that can never match is refused before the command changes anything.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use common::glob::literal;
use common::path::RemotePath;
use proto::error::ErrorCode;

use crate::context::Context;
use crate::output::failure::Failure;
use crate::transfer::glob::{Effect, Selection, compose, unicode_forms};
use crate::transfer::name_collisions::locate;
use crate::transfer::{destination, spellings};
use client::Client;

const FILE_BYTES_MAX: u64 = 1 << 20;
/// The most patterns of one command. Each alternative in braces counts.
const PATTERNS_MAX: usize = 10_000;

/// The options that select files in a tree.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct FilterOptions {
    /// In directories, select only files that match this glob (repeatable)
    #[arg(long, value_name = "GLOB")]
    include: Vec<String>,
    /// In directories, skip files and directories that match this glob (repeatable)
    #[arg(long, value_name = "GLOB")]
    exclude: Vec<String>,
    /// Read --exclude patterns from this file, one per line; # starts a comment line (repeatable)
    #[arg(long, value_name = "FILE")]
    exclude_from: Vec<PathBuf>,
}

#[derive(Clone, Debug)]
struct Pattern {
    text: String,
    effect: Effect,
    /// The option, or the file and line, for error messages.
    origin: String,
}

/// The patterns of a command.
#[derive(Clone, Debug, Default)]
pub(crate) struct Filter {
    patterns: Vec<Pattern>,
    home: Option<PathBuf>,
}

fn refuse(origin: &str, why: &str) -> Failure {
    Failure::of(ErrorCode::Pattern, format!("{origin}: {why}"))
}

impl FilterOptions {
    pub(crate) fn load(&self, context: &Context) -> Result<Filter, Failure> {
        let mut filter = Filter { patterns: Vec::new(), home: context.environment.get("HOME").map(PathBuf::from) };
        self.include.iter().try_for_each(|text| filter.add(text, Effect::Include, "--include"))?;
        self.exclude.iter().try_for_each(|text| filter.add(text, Effect::Exclude, "--exclude"))?;
        for path in &self.exclude_from {
            for (line, number) in read_file(path)?.split(['\n', '\r']).zip(1_u64..) {
                let origin = format!("{}, line {number}", path.display());
                if let Some(text) = spellings::pattern_in_line(line).map_err(|why| refuse(&origin, &why))? {
                    filter.add(text, Effect::Exclude, &origin)?;
                }
            }
        }
        Ok(filter)
    }
}

fn read_file(path: &Path) -> Result<String, Failure> {
    let unreadable = |error: std::io::Error| Failure::local("cannot read", path, &error);
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(unreadable)?;
    let origin = path.display().to_string();
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(refuse(&origin, &format!("a file of patterns may have at most {FILE_BYTES_MAX} bytes")));
    }
    common::text::decode(&bytes).map_err(|error| refuse(&origin, &error.to_string()))
}

impl Filter {
    fn add(&mut self, typed: &str, effect: Effect, origin: &str) -> Result<(), Failure> {
        for text in spellings::readings(typed).map_err(|why| refuse(origin, &why))? {
            // A pattern with a slash may begin with the path of a tree, so only `select` can check it.
            if !text.contains('/') {
                Selection::default().add(&text, effect).map_err(|why| refuse(origin, &why))?;
            }
            self.patterns.push(Pattern { text, effect, origin: origin.to_owned() });
        }
        if self.patterns.len() > PATTERNS_MAX {
            return Err(refuse(origin, &format!("a command may have at most {PATTERNS_MAX} patterns")));
        }
        Ok(())
    }

    /// The selection for the tree that is at `local` on one side and at `remote` on the other.
    pub(crate) async fn select(
        &self,
        client: &Client,
        local: &Path,
        remote: &RemotePath,
    ) -> Result<Selection, Failure> {
        let mut selection = Selection::default();
        if self.patterns.is_empty() {
            return Ok(selection);
        }
        let tree = Tree { local: locate(local), remote, home: self.home.as_deref() };
        let mut in_tree = BTreeMap::new();
        for Pattern { text, effect, origin } in &self.patterns {
            let relative = selection.add(text, *effect);
            let Some(below) = tree.strip_root(text) else {
                relative.map_err(|why| refuse(origin, &why))?;
                continue;
            };
            let first = literal(spellings::components(text).next().unwrap_or_default());
            if relative.is_ok() && !in_tree.contains_key(&first) {
                in_tree.insert(first.clone(), tree.contains(client, &first).await?);
            }
            // If the tree `app` contains a directory `app`, then `app/x` is relative like any other pattern.
            let effect = match (relative.is_ok() && in_tree.get(&first) == Some(&true), *effect) {
                (true, Effect::Include) => continue,
                (true, _) => Effect::Protect,
                (false, effect) => effect,
            };
            selection.add(&below, effect).map_err(|why| refuse(origin, &why))?;
        }
        Ok(selection)
    }
}

struct Tree<'a> {
    /// Absolute and without links.
    local: PathBuf,
    remote: &'a RemotePath,
    home: Option<&'a Path>,
}

impl Tree<'_> {
    /// If `pattern` begins with a path or the name of the tree, returns the rest as an anchored pattern.
    fn strip_root(&self, pattern: &str) -> Option<String> {
        let splits = pattern.match_indices('/').filter_map(|(at, _)| pattern.split_at_checked(at));
        let has_name = |part: &str| spellings::components(part).next().is_some();
        let mut splits = splits.filter(|(root, rest)| has_name(root) && has_name(rest) && !rest.contains("/../"));
        splits.find(|(root, _)| self.is_root(root) || self.is_root(&literal(root))).map(|(_, rest)| rest.to_owned())
    }

    fn is_root(&self, text: &str) -> bool {
        let composed = compose(text);
        let is_path = |path: &str| spellings::components(&composed).eq(spellings::components(&compose(path)));
        let is_local = |text: &String| match (Path::new(text).strip_prefix("~"), self.home) {
            (Ok(below), Some(home)) => locate(&home.join(below)) == self.local,
            _ => locate(Path::new(text)) == self.local,
        };
        is_path(self.remote.as_str())
            || self.remote.name().is_some_and(is_path)
            || self.local.file_name().and_then(|name| name.to_str()).is_some_and(is_path)
            || self.local.to_str().is_some_and(|local| text.starts_with('/') && is_path(local))
            || unicode_forms(text).iter().any(is_local)
    }

    /// Whether either side has an entry called `name` directly below the root.
    async fn contains(&self, client: &Client, name: &str) -> Result<bool, Failure> {
        for name in unicode_forms(name) {
            if self.local.join(&name).symlink_metadata().is_ok() {
                return Ok(true);
            }
            if let Ok(remote) = self.remote.join(&name)
                && destination::find(client, &remote).await?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{Environment, Options};

    fn load(content: &[u8]) -> Result<Vec<String>, Failure> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        let options = FilterOptions { exclude_from: vec![file.path().to_owned()], ..FilterOptions::default() };
        let context =
            Context::of_process(Options::default(), Environment::default(), common::shutdown::Shutdown::new());
        Ok(options.load(&context)?.patterns.into_iter().map(|pattern| pattern.text).collect())
    }

    #[test]
    fn file_gives_the_same_patterns_from_every_editor() {
        let text = "# caches\n.git\n\n  \n; logs\n- *.log\n\\#notes";
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for content in [text.as_bytes(), windows.as_bytes(), text.replace('\n', "\r").as_bytes(), &utf16] {
            assert_eq!(load(content).unwrap(), [".git", "*.log", "\\#notes"]);
        }
    }

    #[test]
    fn bad_file_is_a_usage_error_that_names_the_cause() {
        let (long, many) = (vec![b'#'; (1 << 20) + 1], "a\n".repeat(PATTERNS_MAX + 1));
        for (content, cause) in [
            (&b"a\r\n!b"[..], "line 2"),
            (b"+ a", "line 1"),
            (b"\n\n[a", "line 3"),
            (b"caf\xe9", "UTF-8"),
            (&long, "bytes"),
            (many.as_bytes(), "patterns"),
        ] {
            let failure = load(content).unwrap_err();
            assert!(failure.exit.number() == 2 && failure.message.contains(cause), "{failure}");
        }
    }

    #[test]
    fn path_of_the_tree_is_removed_from_a_pattern() {
        let home = tempfile::tempdir().unwrap();
        let (local, remote) = (home.path().join("w/site[1]"), "/me/www".parse().unwrap());
        std::fs::create_dir_all(&local).unwrap();
        std::os::unix::fs::symlink(&local, home.path().join("link")).unwrap();
        let tree = Tree { local: locate(&local), remote: &remote, home: Some(home.path()) };
        let absolute = local.to_str().unwrap();
        for root in [absolute, "~/link", "~/w/../w/site[1]", "site[1]", "./site\\[1]", "/me/www", "/www"] {
            assert_eq!(tree.strip_root(&format!("{root}/a/*")).as_deref(), Some("/a/*"), "{root}");
        }
        for other in ["www", "www/", "/me/a", "a/www/b", "./a"] {
            assert_eq!(tree.strip_root(other), None, "{other}");
        }
    }
}
