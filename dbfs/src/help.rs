//! Groups the commands in `dbfs --help`.
//!
//! Clap lists all subcommands under one heading. This module calls clap to render each group separately, and puts the
//! results in a help template. The command tree is unchanged, so completions, manual pages and suggestions still see
//! every command.

/// The heading and the commands of each group, in display order.
const GROUPS: [(&str, &[&str]); 6] = [
    (
        "Files",
        &[
            "upload",
            "download",
            "sync",
            "check",
            "import",
            "mount",
            "unmount",
            "call-log",
            "list",
            "search",
            "watch",
            "du",
            "cat",
            "stat",
            "update",
            "append",
            "cp",
            "mv",
            "mkdir",
            "delete",
            "trash",
            "versions",
            "snapshot",
            "placement",
            "locate",
        ],
    ),
    ("Key-value stores", &["kv"]),
    (
        "Access",
        &["login", "logout", "whoami", "user", "group", "bucket", "quota", "grant", "key", "share", "audit", "apply"],
    ),
    (
        "Cluster",
        &[
            "status",
            "top",
            "leader",
            "lease",
            "node",
            "cluster",
            "replication",
            "tier",
            "webhook",
            "erasure",
            "heal",
            "rebalance",
            "scrub",
            "backup",
        ],
    ),
    (
        "Servers",
        &[
            "server",
            "up",
            "down",
            "invite",
            "config",
            "supernode",
            "chunkserver",
            "gateway",
            "cert",
            "encryption",
            "config-defaults",
            "k8s",
            "csi",
            "monitoring",
        ],
    ),
    ("Tools", &["demo", "bench", "doctor", "debug", "salvage", "explain", "version", "completion", "man"]),
];

/// Sets a help template on the top-level command. The template lists the subcommands in groups.
pub(crate) fn with_groups(command: clap::Command) -> clap::Command {
    let style = *command.get_styles().get_header();
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n\n");
    for (heading, names) in GROUPS {
        let mut group =
            keep_only(command.clone(), names).help_template(format!("{style}{heading}:{style:#}\n{{subcommands}}"));
        template.push_str(&group.render_help().ansi().to_string());
        template.push('\n');
    }
    command.help_template(format!("{template}{style}Options:{style:#}\n{{options}}{{after-help}}"))
}

/// Hides all subcommands except `names`, and orders those as given.
fn keep_only(command: clap::Command, names: &[&str]) -> clap::Command {
    command.mut_subcommands(|subcommand| {
        let position = names.iter().position(|name| *name == subcommand.get_name());
        match position {
            Some(position) => subcommand.display_order(position),
            None => subcommand.hide(true),
        }
    })
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::command_line::CommandLine;

    #[test]
    fn every_visible_command_is_in_exactly_one_group() {
        let command = CommandLine::command();
        let visible = command.get_subcommands().filter(|subcommand| !subcommand.is_hide_set());
        let mut visible: Vec<&str> = visible.map(clap::Command::get_name).collect();
        let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        visible.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, visible);
    }

    #[test]
    fn help_lists_each_command_under_its_heading() {
        let mut command = with_groups(CommandLine::command().term_width(0));
        let help = command.render_help().to_string();
        for (heading, names) in GROUPS {
            let (_, rest) = help.split_once(&format!("\n{heading}:\n")).unwrap();
            let lines: Vec<&str> = rest.lines().take_while(|line| !line.is_empty()).collect();
            assert_eq!(lines.len(), names.len(), "{help}");
            for (line, name) in lines.iter().zip(names) {
                let about = command.find_subcommand(name).unwrap().get_about().unwrap().to_string();
                assert!(line.starts_with(&format!("  {name} ")) && line.contains(&about), "{line}");
            }
        }
    }
}
