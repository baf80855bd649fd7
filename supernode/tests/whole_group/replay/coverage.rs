//! The recording of the latest level has every command, and pins the properties that no reply or table shows.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use consensus::Machine;
use dbfs_supernode::{NamesMachine, names_machine};
use proto::names_log::v1::{Command, Reply};
use protox::prost_reflect::{DescriptorPool, DynamicMessage, FieldDescriptor, MessageDescriptor, Value};

use super::member::decode;
use super::recording::{Declaration, Recording};
use super::recordings;

static COMMAND: LazyLock<MessageDescriptor> = LazyLock::new(|| {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/proto");
    let files = protox::compile(["names_log.proto"], [&source]).unwrap();
    DescriptorPool::from_file_descriptor_set(files).unwrap().get_message_by_name("dbfs.names_log.v1.Command").unwrap()
});

fn is_case(field: &FieldDescriptor) -> bool {
    field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic())
}

/// The `oneof` cases that an encoded command has at any depth. The first is the kind of the command.
pub fn cases_of(command: &[u8]) -> Vec<String> {
    let mut cases = Vec::new();
    collect_cases(&DynamicMessage::decode(COMMAND.clone(), command).unwrap(), &mut cases);
    cases
}

fn collect_cases(message: &DynamicMessage, cases: &mut Vec<String>) {
    for (field, value) in message.fields() {
        if is_case(&field) {
            cases.push(field.full_name().to_owned());
        }
        let items = value.as_list().unwrap_or(std::slice::from_ref(value));
        items.iter().filter_map(Value::as_message).for_each(|item| collect_cases(item, cases));
    }
}

pub fn declaration_of(command: &Command) -> Declaration {
    let level_of = |command: &Command| NamesMachine::level_of(command).get().max(NamesMachine::FLOOR.get());
    Declaration {
        space_use: format!("{:?}", NamesMachine::space_use(command)),
        level: level_of(command),
        level_of_body: level_of(&Command { body: command.body.clone(), ..Command::default() }),
    }
}

fn latest_recording() -> Recording {
    let level = names_machine().level().get();
    let mut all = std::fs::read_dir(recordings()).unwrap().map(|entry| Recording::read(&entry.unwrap().path()));
    all.find(|recording| recording.level == level)
        .unwrap_or_else(|| panic!("record the logs of level {level}, as the header of replay/mod.rs describes"))
}

#[test]
fn latest_recording_has_every_command() {
    let mut accepted = BTreeSet::new();
    let mut retried = BTreeSet::new();
    for log in latest_recording().logs {
        let mut keyed = BTreeSet::new();
        for (command, _) in log.commands().filter(|(_, reply)| decode::<Reply>(reply).refusal.is_none()) {
            let cases = cases_of(command);
            if decode::<Command>(command).dedupe.is_some() && !keyed.insert(command) {
                retried.insert(cases[0].clone());
            }
            accepted.extend(cases);
        }
    }
    let mut missing = Vec::new();
    for kind in COMMAND.fields().filter(is_case) {
        if !retried.contains(kind.full_name()) {
            missing.push(format!("{} is never accepted and then retried", kind.full_name()));
        }
        for change in kind.kind().as_message().unwrap().fields().filter(is_case) {
            if !accepted.contains(change.full_name()) {
                missing.push(format!("{} is never accepted", change.full_name()));
            }
        }
    }
    assert!(missing.is_empty(), "extend replay/generator/, and record the latest level again: {missing:#?}");
}

#[test]
fn commands_have_the_recorded_level_and_use_of_space() {
    let Recording { logs, declarations, .. } = latest_recording();
    let commands: Vec<Command> = logs.iter().flat_map(|log| log.commands()).map(|(bytes, _)| decode(bytes)).collect();
    assert_eq!(commands.len(), declarations.len());
    for (command, recorded) in commands.iter().zip(declarations) {
        let expected = Declaration {
            level: recorded.level.max(NamesMachine::FLOOR.get()),
            level_of_body: recorded.level_of_body.max(NamesMachine::FLOOR.get()),
            ..recorded
        };
        assert_eq!(declaration_of(command), expected, "{command:?}");
    }
}
