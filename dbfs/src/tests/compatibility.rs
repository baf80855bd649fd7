//! Tests that released commands, flags, configuration keys and error codes still exist.

use clap::CommandFactory;
use dbfs_tests::check_released;
use proto::error::ErrorCode;
use role::config::Config;
use serde_json::Value;

use crate::command_line::CommandLine;

/// Lists every accepted spelling, so that an alias can stand in for a renamed command or flag.
fn list_command(command: &clap::Command, path: &str, items: &mut Vec<String>) {
    items.push(path.to_owned());
    for argument in command.get_arguments() {
        let longs = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
        let shorts = argument.get_short().into_iter().chain(argument.get_all_short_aliases().unwrap_or_default());
        let takes_value = argument.get_action().takes_values();
        let value = if takes_value { " VALUE" } else { "" };
        let mut names: Vec<String> = longs.map(|long| format!("--{long}")).collect();
        names.extend(shorts.map(|short| format!("-{short}")));
        items.extend(names.iter().map(|name| format!("{path} {name}{value}")));
        items.extend(argument.get_env().map(|variable| format!("{path} ${}", variable.display())));
        for choice in argument.get_possible_values().iter().filter(|_| takes_value) {
            let name = names.first().map_or("ARGUMENT", String::as_str);
            items.extend(choice.get_name_and_aliases().map(|choice| format!("{path} {name}={choice}")));
        }
    }
    items.extend((1..=command.get_positionals().count()).map(|position| format!("{path} ARGUMENT{position}")));
    for subcommand in command.get_subcommands() {
        for name in subcommand.get_all_aliases().chain([subcommand.get_name()]) {
            list_command(subcommand, &format!("{path} {name}"), items);
        }
    }
}

fn list_keys(value: &Value, prefix: &str, items: &mut Vec<String>) {
    for (key, value) in value.as_object().into_iter().flatten() {
        items.push(format!("{prefix}{key}"));
        list_keys(value, &format!("{prefix}{key}."), items);
    }
}

#[test]
fn released_commands_and_flags_still_exist() {
    let mut items = Vec::new();
    list_command(&CommandLine::command(), "dbfs", &mut items);
    check_released("commands", items);
}

#[test]
fn released_configuration_keys_still_exist() {
    let mut items = Vec::new();
    list_keys(&serde_json::to_value(Config::default()).unwrap(), "", &mut items);
    check_released("config-keys", items);
}

#[test]
fn released_error_codes_still_exist() {
    check_released("error-codes", ErrorCode::ALL.iter().map(ErrorCode::to_string));
}
