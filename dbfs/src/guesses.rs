//! Finds the command that a user meant, if the arguments are invalid. A guess is only a hint, and never runs.

use clap::error::{ContextKind, ErrorKind};

/// Verbs that users exchange for each other.
const SYNONYMS: [&[&str]; 9] = [
    &["create", "add", "new", "make", "issue", "join", "put", "create-key"],
    &["delete", "remove", "rm", "del", "drop", "destroy", "revoke", "retire", "decommission", "break", "empty"],
    &["list", "ls", "show", "info", "describe", "get", "status", "stat"],
    &["set", "update", "edit", "change", "modify"],
    &["passwd", "password"],
    &["start", "resume"],
    &["increment", "incr"],
    &["cp", "copy"],
    &["mv", "move", "rename"],
];

/// Groups that lack a verb because another command does its work: the group, the verb and the hint.
const ELSEWHERE: [(&str, &str, &str); 2] =
    [("share", "create", "`dbfs share PATH` creates a link"), ("cluster", "list", "`dbfs status` lists the clusters")];

/// Verbs that are mistaken for another one of their group: the group, the verb, and the verb that was meant if the
/// command has too many arguments.
const TOO_MANY_ARGUMENTS: [(&str, &str, &str); 6] = [
    ("kv", "set", "put"),
    ("kv", "create", "put"),
    ("kv", "drop", "delete"),
    ("kv", "list", "scan"),
    ("group", "create", "add"),
    ("group", "delete", "remove"),
];
const TOO_FEW_ARGUMENTS: [(&str, &str, &str); 3] =
    [("kv", "delete", "drop"), ("group", "add", "create"), ("group", "remove", "delete")];

pub(crate) fn hint(root: &clap::Command, words: &[&str], error: &clap::Error) -> Option<String> {
    let (mut group, mut command, mut unknown) = (root, root, None);
    for word in words {
        if let Some(below) = command.find_subcommand(word) {
            (group, command) = (command, below);
        } else if let Some(verbs) = SYNONYMS.iter().find(|verbs| verbs.contains(&word.to_lowercase().as_str())) {
            unknown = Some(verbs).filter(|_| command.has_subcommands());
            break;
        }
    }
    if let Some(verbs) = unknown {
        let elsewhere = ELSEWHERE.iter().find(|(name, verb, _)| *name == command.get_name() && verbs.contains(verb));
        return elsewhere.map(|it| it.2.to_owned()).or_else(|| describe(root, command, verbs));
    }
    let is_value = error.get(ContextKind::InvalidArg).is_some_and(|it| !it.to_string().starts_with('-'));
    let mistakes: &[_] = match error.kind() {
        ErrorKind::UnknownArgument if is_value => &TOO_MANY_ARGUMENTS,
        ErrorKind::MissingRequiredArgument => &TOO_FEW_ARGUMENTS,
        _ => return None,
    };
    let (.., meant) =
        mistakes.iter().find(|(name, verb, _)| (*name, *verb) == (group.get_name(), command.get_name()))?;
    describe(root, group, &[meant])
}

/// Describes the commands of `group` that are among `verbs`.
fn describe(root: &clap::Command, group: &clap::Command, verbs: &[&str]) -> Option<String> {
    let prefix = if group.get_name() == root.get_name() { String::new() } else { format!("{} ", group.get_name()) };
    let found = group.get_subcommands().filter(|command| verbs.contains(&command.get_name())).map(|command| {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        let (verb, rest) = about.split(". ").next().unwrap_or_default().split_once(' ').unwrap_or((&about, ""));
        format!("`dbfs {prefix}{}` {} {rest}", command.get_name(), verb.to_lowercase()).trim_end().to_owned()
    });
    Some(found.collect::<Vec<_>>().join("; ")).filter(|hint| !hint.is_empty())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::command_line::CommandLine;

    #[test]
    fn wrong_guesses_point_to_the_right_command() {
        let root = CommandLine::command();
        for (line, meant) in [
            ("user create bob", "user add"),
            ("--profile lab user delete bob", "user remove"),
            ("bucket new a", "bucket create"),
            ("bucket rm a", "bucket delete"),
            ("key remove a", "key revoke"),
            ("grant create /a", "grant add"),
            ("node remove a", "node decommission"),
            ("cluster ls", "status"),
            ("share create /a/b", "share PATH"),
            ("share delete 12", "share revoke"),
            ("copy /a/b /a/c", "cp"),
            ("kv set store key value", "kv put"),
            ("kv set store list new --ttl 1h", "kv put"),
            ("kv drop store key", "kv delete"),
            ("kv delete store", "kv drop"),
            ("kv ls store", "kv scan"),
            ("group add team", "group create"),
            ("group delete team bob", "group remove"),
            ("kv set store --size 1", ""),
            ("kv put store", ""),
            ("user frobnicate", ""),
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            let error = root.clone().try_get_matches_from([&["dbfs"], words.as_slice()].concat()).unwrap_err();
            let hint = hint(&root, &words, &error);
            assert_eq!(hint.is_some(), !meant.is_empty(), "{line}: {hint:?}");
            assert!(hint.as_ref().is_none_or(|hint| hint.contains(&format!("`dbfs {meant}`"))), "{line}: {hint:?}");
        }
    }
}
