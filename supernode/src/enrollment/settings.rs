//! The table of the installation's settings, and each machine's progress in applying them.

use common::error::Kind;
use proto::error::ErrorCode;
use proto::machines::v1::{ChangeSettingRequest, MachineSettings, Setting};
use proto::machines::{SETTING_KEY_BYTES_MAX, SETTING_VALUE_BYTES_MAX, is_local_setting, is_setting_for};
use raft_server::row;
use rusqlite::Connection;

use super::core::rollout;
use super::tables::{self, Machine};
use crate::core::refusal::Refusal;
use crate::model::error::ApplyError;

/// More than the configuration has keys.
const SETTINGS_MAX: usize = 256;

/// Ordered by key, and with their secrets.
pub(super) fn all(tables: &Connection) -> rusqlite::Result<Vec<Setting>> {
    let rows: Vec<(String, String)> = row::all(tables, "SELECT key, value FROM settings ORDER BY key", [])?;
    Ok(rows.into_iter().map(|(key, value)| Setting { key, value }).collect())
}

/// Those of `settings` that the processes of `machine` read. A machine gets no secret of another role.
pub(super) fn select_for(machine: &Machine, settings: &[Setting]) -> Vec<Setting> {
    settings.iter().filter(|setting| is_setting_for(&setting.key, &machine.record.0.roles)).cloned().collect()
}

pub(super) fn describe(machine: &Machine, settings: &[Setting]) -> MachineSettings {
    let report = machine.report();
    let progress = rollout::progress(&report, &rollout::digest(&select_for(machine, settings)));
    let configuration = report.configuration.unwrap_or_default();
    MachineSettings {
        name: machine.name.clone(),
        roles: machine.record.0.roles.clone(),
        progress: progress.into(),
        problem: configuration.problem,
        local: configuration.local,
    }
}

/// The supernodes know only their own section of the configuration, so they cannot check the value.
pub(super) fn check_form(request: &ChangeSettingRequest) -> Result<(), Refusal> {
    let key = &request.key;
    let is_word =
        |word: &str| !word.is_empty() && word.bytes().all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if key.len() > SETTING_KEY_BYTES_MAX || !key.contains('.') || !key.split('.').all(is_word) {
        return Err(Refusal::invalid(ErrorCode::Config, format!("'{key:.100}' is not a key of the configuration")));
    }
    if is_local_setting(key) {
        return Err(Refusal::invalid(ErrorCode::Config, format!("each machine has its own {key}")));
    }
    if request.value.as_ref().is_some_and(|value| value.len() > SETTING_VALUE_BYTES_MAX) {
        let message = format!("the value of a setting may have at most {SETTING_VALUE_BYTES_MAX} bytes");
        return Err(Refusal::invalid(ErrorCode::Limit, message));
    }
    Ok(())
}

/// Returns whether the table has changed.
pub(super) fn change(tables: &Connection, request: &ChangeSettingRequest) -> Result<bool, ApplyError> {
    let settings = all(tables)?;
    let earlier = settings.iter().find(|setting| setting.key == request.key).map(|setting| &setting.value);
    if earlier == request.value.as_ref() {
        return Ok(false);
    }
    let Some(value) = &request.value else {
        row::execute(tables, "DELETE FROM settings WHERE key = ?1", [&request.key])?;
        return Ok(true);
    };
    if !tables::has_machines(tables)? {
        let message = "no machine runs `dbfs server`, so no server would apply the setting";
        return Err(Refusal::new(Kind::Conflict, ErrorCode::Config, message)
            .hint("change the configuration of each server: its file, its variables, or the values of the chart")
            .into());
    }
    if earlier.is_none() && settings.len() >= SETTINGS_MAX {
        return Err(Refusal::invalid(ErrorCode::Limit, format!("at most {SETTINGS_MAX} settings can be stored")).into());
    }
    row::execute(tables, "INSERT OR REPLACE INTO settings (key, value) VALUES (?1, ?2)", [&request.key, value])?;
    Ok(true)
}
