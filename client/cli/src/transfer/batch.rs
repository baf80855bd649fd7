//! The common rule for commands on several items: check everything first, and do nothing if a check fails. If only some
//! items succeed, list the completed and the failed ones and exit with status 9.
//!
//! Invariant: memory use does not depend on the number of items. Failures are printed as they occur. Only a limited
//! number of item names is kept, and further items are only counted.

use crate::context::Context;
use crate::options::Options;
use crate::output::console::Console;
use crate::output::failure::{Failure, RUN_AGAIN};
use proto::error::ErrorCode;

/// The maximum number of completed names, and of failed names, kept for the summary.
const NAMES_MAX: usize = 1000;
/// The maximum number of completed names printed in the text summary.
const SHOWN_MAX: usize = 20;
/// The maximum number of different hints in the summary.
const REMEDIES_MAX: usize = 3;

/// The number of concurrent namespace changes in a large batch. Concurrent changes share Raft commits.
pub(crate) const CHANGES_AT_ONCE: usize = 16;

/// How many of `count` changes run in parallel. A small batch runs sequentially, like separate commands.
pub(crate) const fn changes_at_once(count: u64) -> usize {
    if count > CHANGES_AT_ONCE as u64 { CHANGES_AT_ONCE } else { 1 }
}

/// The items completed and failed so far.
#[derive(Debug)]
pub(crate) struct BatchResult {
    /// The past participle for messages: `moved`, `deleted`, ...
    verb: &'static str,
    console: Console,
    /// The global options. A suggested retry command repeats some of them.
    options: Options,
    done: BoundedNames,
    failed: BoundedNames,
    /// The first failure. If the command has only one item, the caller prints it.
    first: Option<Failure>,
    is_first_printed: bool,
    /// The failure after which no further item can succeed.
    stop: Option<Failure>,
    /// How many of the failed items were never tried.
    untried: usize,
    /// Whether there are further items that could not be listed.
    is_total_unknown: bool,
    /// The hints of the failures that would recur if the command were repeated. A hint may be empty.
    remedies: Vec<String>,
}

#[derive(Debug, Default)]
struct BoundedNames {
    count: usize,
    kept: Vec<String>,
}

impl BoundedNames {
    fn add(&mut self, name: &str) {
        self.count += 1;
        if self.kept.len() < NAMES_MAX {
            self.kept.push(name.to_owned());
        }
    }
}

/// A command that retries the failed items on the same installation: `words`, then the items' names, then `last`.
pub(crate) struct RetryCommand<'a> {
    pub(crate) words: Vec<&'a str>,
    /// The profile that the remote paths name.
    pub(crate) profile: Option<&'a str>,
    pub(crate) last: Option<&'a str>,
}

impl BatchResult {
    /// Creates an empty summary. `verb` is the past participle for messages, such as `moved` in "not moved".
    pub(crate) fn new(context: &Context, verb: &'static str) -> Self {
        Self {
            verb,
            console: context.console.clone(),
            options: context.options.clone(),
            done: BoundedNames::default(),
            failed: BoundedNames::default(),
            first: None,
            is_first_printed: false,
            stop: None,
            untried: 0,
            is_total_unknown: false,
            remedies: Vec::new(),
        }
    }

    /// Records the `result` for `name`. Calls `print` on success. Passes a failure to `record_failure`.
    pub(crate) fn add<T>(
        &mut self,
        name: &str,
        result: Result<T, impl Into<Failure>>,
        print: impl FnOnce(T) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        match result {
            Ok(value) => {
                print(value)?;
                self.record_done(name);
            }
            Err(error) => self.record_failure(name, error.into()),
        }
        Ok(())
    }

    /// Records that `name` was completed.
    pub(crate) fn record_done(&mut self, name: &str) {
        self.print_first_failure();
        self.done.add(name);
    }

    /// Records that `name` failed. A failure of the first item is stored and printed later. Any other failure is
    /// printed at once.
    pub(crate) fn record_failure(&mut self, name: &str, failure: Failure) {
        self.print_first_failure();
        let failure = failure.at(name);
        let is_more = self.count() > 0;
        self.failed.add(name);
        self.add_remedy(&failure);
        if failure.stops_transfer() && self.stop.is_none() {
            self.stop = Some(failure.clone());
        }
        if is_more {
            self.print_failure(name, &failure);
        }
        if self.first.is_none() {
            (self.first, self.is_first_printed) = (Some(failure), is_more);
        }
    }

    /// Records that `name` was not tried because of an earlier failure.
    pub(crate) fn record_untried(&mut self, name: &str) {
        self.print_first_failure();
        self.failed.add(name);
        self.untried += 1;
    }

    /// Records that listing the items failed partway. Call this after the last listed item. `total` is the length of
    /// the whole list, if known.
    pub(crate) fn record_list_failure(&mut self, failure: Failure, total: Option<u64>) {
        self.print_first_failure();
        let total = total.and_then(|total| usize::try_from(total).ok());
        let missing = total.map_or(0, |total| total.saturating_sub(self.count()));
        self.failed.count += missing;
        self.untried += missing;
        self.is_total_unknown |= total.is_none();
        if self.stop.is_none() {
            self.add_remedy(&failure);
            self.stop = Some(failure);
        }
    }

    /// Whether a failure has made it pointless to try further items.
    pub(crate) const fn is_stopped(&self) -> bool {
        self.stop.is_some()
    }

    pub(crate) const fn has_failures(&self) -> bool {
        self.failed.count > 0 || self.is_stopped()
    }

    fn add_remedy(&mut self, failure: &Failure) {
        // These errors persist until an operator starts or adds nodes.
        let needs_nodes =
            matches!(failure.code, ErrorCode::ChunkNotReadable | ErrorCode::NotEnoughNodes | ErrorCode::NoCluster);
        let has_room = self.remedies.len() < REMEDIES_MAX || (failure.is_disk_unwritable && !self.is_stopped());
        if (!failure.retryable || needs_nodes) && has_room && !self.remedies.contains(&failure.hint) {
            self.remedies.push(failure.hint.clone());
        }
    }

    /// What the user must do before the failed items can succeed.
    fn advice(&self) -> String {
        let known: Vec<&str> = self.remedies.iter().map(String::as_str).filter(|hint| !hint.is_empty()).collect();
        if self.remedies.is_empty() {
            RUN_AGAIN.to_owned()
        } else if known.is_empty() {
            "fix the reported errors; these items cannot succeed until then".to_owned()
        } else {
            known.join("; ")
        }
    }

    /// Prints the first failure, if any, exactly once. Printing is delayed until there is more than one item.
    fn print_first_failure(&mut self) {
        if let (false, Some(first), Some(name)) = (self.is_first_printed, &self.first, self.failed.kept.first()) {
            self.print_failure(name, first);
            self.is_first_printed = true;
        }
    }

    fn print_failure(&self, name: &str, failure: &Failure) {
        if self.console.is_json() {
            self.console.failure(failure);
            return;
        }
        let (name, Failure { message, code, .. }) = (self.console.name(name), failure);
        // Many messages already begin with the name.
        let subject = if message.starts_with(&format!("{name} ")) { String::new() } else { format!("{name}: ") };
        self.console.warn(&format!("not {}: {subject}{message} [{code}]", self.verb));
    }

    /// The number of completed items.
    pub(crate) const fn count_done(&self) -> usize {
        self.done.count
    }

    /// The number of all items.
    pub(crate) const fn count(&self) -> usize {
        self.done.count + self.failed.count
    }

    /// If any item failed, lists the completed and the failed items and returns an error. The error is `E_PARTIAL` if
    /// some items succeeded. Otherwise it is the failure that stopped the command, or else the first failure.
    ///
    /// The hint of `E_PARTIAL` suggests the `retry` command, if given. It suggests repeating the original command only
    /// if every failure was temporary.
    pub(crate) fn finish(mut self, retry: Option<RetryCommand<'_>>) -> Result<(), Failure> {
        let (total, failed, verb) = (self.count(), self.failed.count, self.verb);
        if total > 1 {
            self.print();
        }
        let Some(cause) = self.stop.take().or_else(|| self.first.take()) else {
            return Ok(());
        };
        let counts = if self.is_total_unknown {
            format!("{} were {verb}, and an unknown number were not", self.done.count)
        } else {
            format!("{failed} of {total} were not {verb}")
        };
        let message = if self.untried > 0 || self.is_total_unknown {
            format!("{counts}; the command stopped early: {}", cause.message)
        } else if self.done.count == 0 {
            return Err(cause);
        } else if self.console.is_json() {
            // Only the JSON error includes a failure's message, because in text mode all failures were just listed.
            let which = if cause.stops_transfer() { "the cause" } else { "the first" };
            format!("{counts}; {which}: {}", cause.message)
        } else {
            counts
        };
        if self.done.count == 0 {
            return Err(Failure { message, ..cause });
        }
        // Suggests a command only if it would cover all failed items.
        let hint = match retry.filter(|_| self.failed.kept.len() == failed && !self.is_total_unknown) {
            Some(retry) => format!("for the rest: {}", retry.command(&self.options, &self.failed.kept)),
            None => self.advice(),
        };
        let partial = Failure { retryable: hint == RUN_AGAIN, ..Failure::of(ErrorCode::Partial, message) };
        Err(partial.hint(hint).sides(self.done.kept, self.failed.kept))
    }

    /// Prints which items were completed and which were not.
    pub(crate) fn print(&mut self) {
        self.print_first_failure();
        if self.failed.count == 0 || self.done.count == 0 || self.console.is_json() {
            return;
        }
        let shown: Vec<String> = self.done.kept.iter().take(SHOWN_MAX).map(|name| self.console.name(name)).collect();
        let more = match self.done.count - shown.len() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        self.console.message(&format!("{}: {}{more}", self.verb, shown.join(", ")));
    }
}

impl RetryCommand<'_> {
    /// The shell command line for the `failed` items.
    fn command(&self, options: &Options, failed: &[String]) -> String {
        let profile = self.profile.map(str::to_owned).or_else(|| options.profile.clone());
        let endpoints = (!options.endpoints.is_empty()).then(|| options.endpoints.join(","));
        let ca = options.ca.as_ref().map(|file| file.display().to_string());
        let at = [("--profile", profile), ("--endpoints", endpoints), ("--ca", ca)];
        let at = at.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), shell_quote(&value?)]));
        let words = self.words.iter().copied().map(shell_quote).chain(at.flatten());
        // The names are literal paths. If any contains a wildcard, add `--no-glob` so that it is not treated as a
        // pattern.
        let is_literal = failed.iter().any(|name| common::glob::has_wildcard(name));
        let words = words.chain(is_literal.then(|| "--no-glob".to_owned()));
        let words = words.chain(failed.iter().map(|name| shell_quote(name)));
        words.chain(self.last.map(shell_quote)).collect::<Vec<_>>().join(" ")
    }
}

/// Quotes a word for a shell where necessary.
pub(crate) fn shell_quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:,=@%".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_command_is_quoted_for_the_shell() {
        let failed = ["/me/a", "/me/a b", "/me/it's"].map(str::to_owned);
        let mut retry = RetryCommand { words: vec!["dbfs", "mv"], profile: Some("lab"), last: Some("/me/x*") };
        let options = Options { profile: Some("home".to_owned()), ..Options::default() };
        let rest = "/me/a '/me/a b' '/me/it'\\''s' '/me/x*'";
        assert_eq!(retry.command(&options, &failed), format!("dbfs mv --profile lab {rest}"));
        retry.profile = None;
        assert_eq!(retry.command(&options, &failed), format!("dbfs mv --profile home {rest}"));
        let endpoints = ["a:1", "b:1"].map(str::to_owned).to_vec();
        let options = Options { endpoints, ca: Some("my ca".into()), ..Options::default() };
        let at = "--endpoints a:1,b:1 --ca 'my ca'";
        assert_eq!(retry.command(&options, &failed), format!("dbfs mv {at} {rest}"));
    }
}
