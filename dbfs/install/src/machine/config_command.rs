//! `dbfs config`: reads and changes the settings that all machines of `dbfs server` share.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::machines::ServerRole;
use common::config::flatten;
use proto::error::ErrorCode;
use proto::machines::v1::{GetSettingsReply, MachineSettings, Setting, SettingsProgress};
use proto::machines::{SETTING_VALUE_BYTES_MAX, is_in_section, is_local_setting, is_secret_setting, is_setting_for};
use role::config::Config;
use serde::Serialize;
use serde_json::{Value, json};

use super::data_dir::DataDir;
use super::record::{Process, Record};
use super::settings::{self, Settings, Values};

const POLL_PERIOD: Duration = Duration::from_millis(500);

/// Shows and changes the settings of all machines (admin).
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
The machines of `dbfs server` apply a change one at a time, and restart the servers that it concerns. If those do not \
start, the machine undoes the change, and the others do not try it. A machine's --config file and its variables take \
precedence. Names, addresses, paths and master keys can be set only there. `dbfs config-defaults` describes every key.

Examples:
  dbfs config set supernode.timings.trash_keep 90d
  dbfs config set metrics.token --value-file token
  dbfs config get supernode.timings")]
pub struct Args {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Clone, Debug, clap::Subcommand)]
enum Verb {
    /// Shows settings, with the machines that override them
    Get {
        /// A key or a section. Default: the keys that the installation or a machine sets
        key: Option<String>,
    },
    /// Stores a setting for all machines
    Set {
        #[command(flatten)]
        change: Change,
        /// The value, as in config.yaml. Separate the items of a list with commas
        #[arg(required_unless_present = "value_file", conflicts_with = "value_file")]
        value: Option<String>,
        /// Read the value from this file, or - for stdin. A secret needs this
        #[arg(long, value_name = "FILE")]
        value_file: Option<PathBuf>,
    },
    /// Returns a setting to its default
    Unset(Change),
}

#[derive(Clone, Debug, clap::Args)]
struct Change {
    /// A key of config.yaml, such as supernode.timings.trash_keep
    key: String,
    /// Return only when every machine has applied the change, or one has failed
    #[arg(long)]
    wait: bool,
    /// Only validate the change
    #[arg(short = 'n', long)]
    dry_run: bool,
}

/// One key in the output.
#[derive(Serialize)]
struct Row {
    key: String,
    /// Null for a secret.
    value: Value,
    source: &'static str,
    overrides: Vec<Override>,
    #[serde(skip)]
    text: String,
}

#[derive(Serialize)]
struct Override {
    machine: String,
    value: Value,
    #[serde(skip)]
    text: String,
}

pub(crate) async fn run(context: &Context, args: Args) -> Result<(), Failure> {
    match args.verb {
        Verb::Get { key } => get(context, key.as_deref().map(normalize)).await,
        Verb::Set { change, value, value_file } => {
            let key = normalize(&change.key);
            check_shareable(&key)?;
            let text = match (value, value_file) {
                (_, Some(file)) => read_value(&file)?,
                (Some(text), None) if !is_secret_setting(&key) => text,
                _ => return Err(Failure::usage(format!("{key} is a secret")).hint("pass it with --value-file")),
            };
            store(context, &change, &key, Some(canonical_value(&key, &text)?)).await
        }
        Verb::Unset(change) => store(context, &change, &normalize(&change.key), None).await,
    }
}

fn normalize(key: &str) -> String {
    key.trim().to_ascii_lowercase()
}

fn unknown_key(key: &str) -> Failure {
    let last = key.rsplit('.').next().unwrap_or_default();
    let similar = flatten(&Config::default()).into_keys().find(|known| known.ends_with(&format!(".{last}")));
    let hint = similar.map_or_else(|| "`dbfs config-defaults` lists the keys".to_owned(), |it| format!("try {it}"));
    Failure::of(ErrorCode::Config, format!("there is no key '{key:.100}'")).hint(hint)
}

fn check_shareable(key: &str) -> Result<(), Failure> {
    if !flatten(&Config::default()).contains_key(key) {
        return Err(unknown_key(key));
    }
    if is_local_setting(key) {
        return Err(Failure::of(ErrorCode::Config, format!("each machine has its own {key}"))
            .hint("set it with the flags of `dbfs server`, or in the file of its --config"));
    }
    Ok(())
}

fn read_value(file: &Path) -> Result<String, Failure> {
    // UTF-16 needs twice the space, and any longer value is refused later.
    let text = super::args::read_start(file, 4 * SETTING_VALUE_BYTES_MAX as u64);
    let text = text.map_err(|error| Failure::local("cannot read", file, &error))?;
    match text.trim() {
        "" => Err(Failure::usage(format!("{} is empty", file.display())).hint("`dbfs config unset` removes a setting")),
        value => Ok(value.to_owned()),
    }
}

/// The value of `key` in `config`, with its type.
fn typed_value(config: &Config, key: &str) -> Value {
    let tree = serde_json::to_value(config).unwrap_or_default();
    tree.pointer(&format!("/{}", key.replace('.', "/"))).cloned().unwrap_or_default()
}

/// Parses `text` as a value of `key`, and returns the form that is stored.
fn canonical_value(key: &str, text: &str) -> Result<String, Failure> {
    let text = text.trim();
    if text.len() > SETTING_VALUE_BYTES_MAX || text.contains(char::is_control) {
        return Err(Failure::usage(format!("a value must be one line of at most {SETTING_VALUE_BYTES_MAX} bytes")));
    }
    let text = match typed_value(&Config::default(), key) {
        Value::Array(_) if text.starts_with('[') => {
            json!(common::config::parse::<Vec<String>>(text).map_err(|reason| Failure::of(ErrorCode::Config, reason))?)
                .to_string()
        }
        Value::Array(_) => {
            json!(Vec::from_iter(text.split(',').map(str::trim).filter(|it| !it.is_empty()))).to_string()
        }
        Value::Bool(_) => text.to_ascii_lowercase(),
        _ => text.to_owned(),
    };
    let config = settings::apply(Config::default(), [(key.to_owned(), text)])?;
    Ok(flatten(&config).remove(key).unwrap_or_default())
}

fn to_values(settings: &[Setting]) -> Values {
    settings.iter().map(|setting| (setting.key.clone(), setting.value.clone())).collect()
}

/// Validates `shared` as `machine` would, together with its own settings.
fn validate_on(machine: &MachineSettings, shared: &Values) -> Result<(), Failure> {
    let mut record = Record::new();
    record.name.clone_from(&machine.name);
    record.cluster = crate::local::layout::cluster_name(0);
    // These stand for the real ones, which the machine has validated.
    "192.0.2.1".clone_into(&mut record.address);
    record.other_supernodes = vec!["192.0.2.2:7001".to_owned()];
    record.other_nodes = vec!["192.0.2.2:7101".to_owned()];
    let roles = ServerRole::ALL.into_iter().filter(|role| is_setting_for(&role.to_string(), &machine.roles));
    record.processes = roles.map(|role| Process { name: role.to_string(), role, slot: 0, disk: None }).collect();
    let settings = Settings::of_other_machine(to_values(&machine.local), &DataDir::at("/data".into()))?;
    settings.with_shared(String::new(), shared.clone())?.validate(&record).map(drop)
}

async fn store(context: &Context, change: &Change, key: &str, value: Option<String>) -> Result<(), Failure> {
    let console = &context.console;
    let client = context.connection(None).await?.client;
    let current = client.machines().shared_settings().await?;
    let mut shared = to_values(&current.settings);
    match &value {
        Some(value) => {
            shared.insert(key.to_owned(), value.clone());
            if current.machines.is_empty() {
                return Err(Failure::of(ErrorCode::Config, "no machine runs `dbfs server`, so none would apply it")
                    .hint("change the configuration of each server: its file, its variables, or the chart's values"));
            }
            current.machines.iter().try_for_each(|machine| validate_on(machine, &shared))?;
        }
        // A stored key can always be removed, also one that this build does not know.
        None if shared.remove(key).is_some() => {}
        None => check_shareable(key)?,
    }
    if !change.dry_run {
        client.machines().change_shared_setting(key, value.as_deref()).await?;
    }
    let row = describe(key, &shared, &current.machines);
    for Override { machine, .. } in &row.overrides {
        console.warn(&format!("{machine} keeps the value of its --config file or its variable"));
    }
    if change.wait && !change.dry_run {
        wait_until_applied(context, &client).await?;
    } else if !change.dry_run {
        console.note("The machines apply this one at a time. `dbfs status` names those that have not yet.");
    }
    let json = json!({ "key": key, "value": row.value, "source": row.source, "dry_run": change.dry_run });
    console.answer(&json, || format!("{key} {} {}", if change.dry_run { "would be" } else { "is" }, row.text))
}

async fn wait_until_applied(context: &Context, client: &Client) -> Result<(), Failure> {
    let mut said = String::new();
    loop {
        context.seams.clock.sleep(POLL_PERIOD).await;
        let machines = match client.machines().shared_settings().await.map_err(Failure::from) {
            // The supernodes may be restarting.
            Err(failure) if failure.retryable => continue,
            reply => reply?.machines,
        };
        let first = |progress| machines.iter().find(|machine| machine.progress() == progress);
        if let Some(failed) = first(SettingsProgress::Failed) {
            return Err(Failure::of(ErrorCode::Config, format!("machine {}: {}", failed.name, failed.problem))
                .hint("the setting is still stored: correct it, or remove it with `dbfs config unset`"));
        }
        let state = match (first(SettingsProgress::Restarting), first(SettingsProgress::Waiting)) {
            (Some(machine), _) => format!("{} is restarting its servers", machine.name),
            (None, Some(machine)) => format!("{} is next, once the servers of all other machines answer", machine.name),
            (None, None) => {
                let Some(old) = first(SettingsProgress::Unspecified) else { return Ok(()) };
                let message = format!("machine {} has not applied the change: it does not report settings", old.name);
                return Err(Failure::of(ErrorCode::Partial, message).hint("upgrade it, and start it"));
            }
        };
        if state != said {
            context.console.message(&state);
            said = state;
        }
    }
}

/// The value for JSON, and its text.
fn show(key: &str, text: &str) -> (Value, String) {
    if is_secret_setting(key) && !text.is_empty() {
        return (Value::Null, proto::machines::HIDDEN_VALUE.to_owned());
    }
    let config = settings::apply(Config::default(), [(key.to_owned(), text.to_owned())]);
    let value = config.map_or_else(|_| json!(text), |config| typed_value(&config, key));
    (value, if text.is_empty() { "\"\"".to_owned() } else { text.to_owned() })
}

fn describe(key: &str, shared: &Values, machines: &[MachineSettings]) -> Row {
    let default = || flatten(&Config::default()).remove(key).unwrap_or_default();
    let (value, text) = show(key, &shared.get(key).cloned().unwrap_or_else(default));
    let mut overrides = Vec::new();
    for machine in machines.iter().filter(|machine| is_setting_for(key, &machine.roles)) {
        if let Some(local) = machine.local.iter().find(|local| local.key == key) {
            let (value, text) = show(key, &local.value);
            overrides.push(Override { machine: machine.name.clone(), value, text });
        }
    }
    let source = if shared.contains_key(key) { "installation" } else { "default" };
    Row { key: key.to_owned(), value, source, overrides, text }
}

async fn get(context: &Context, section: Option<String>) -> Result<(), Failure> {
    let console = &context.console;
    let GetSettingsReply { settings, machines } =
        context.connection(None).await?.client.machines().shared_settings().await?;
    let local = machines.iter().flat_map(|machine| &machine.local);
    let mut keys = BTreeSet::from_iter(settings.iter().chain(local).map(|setting| setting.key.clone()));
    if let Some(section) = &section {
        keys.extend(flatten(&Config::default()).into_keys().filter(|key| !is_local_setting(key)));
        keys.retain(|key| is_in_section(key, section));
        if keys.is_empty() {
            return Err(check_shareable(section).err().unwrap_or_else(|| unknown_key(section)));
        }
    }
    if machines.is_empty() {
        console.warn("no machine runs `dbfs server`, so only the servers' own configurations apply");
    }
    let shared = to_values(&settings);
    let rows = Vec::from_iter(keys.iter().map(|key| describe(key, &shared, &machines)));
    if console.is_json() {
        return rows.iter().try_for_each(|row| console.object(row));
    }
    let mut lines = Vec::new();
    for row in rows {
        let line = |text: &str, source: &str| Vec::from([&row.key, text, source].map(|cell| console.name_out(cell)));
        lines.push(line(&row.text, row.source));
        lines.extend(row.overrides.iter().map(|it| line(&it.text, &format!("machine:{}", it.machine))));
    }
    console.table_with_header(&["KEY", "VALUE", "SOURCE"], &lines, &[false; 3])
}

#[cfg(test)]
mod tests {
    use proto::names::v1::ServerKind;

    use super::*;

    #[test]
    fn ordinary_spellings_give_one_stored_value() {
        for text in ["a.example, b.example", "[a.example, b.example]", r#"["a.example","b.example"]"#] {
            assert_eq!(canonical_value("gateway.allowed_hosts", text).unwrap(), r#"["a.example","b.example"]"#);
        }
        assert_eq!(canonical_value("supernode.public_read", "False\r\n").unwrap(), "false");
        assert_eq!(canonical_value("supernode.timings.trash_keep", "48h").unwrap(), "2d");
        for text in ["90 parsecs", "1d\n2d", &"1".repeat(5000)] {
            assert!(canonical_value("supernode.timings.trash_keep", text).is_err());
        }
    }

    #[test]
    fn value_is_validated_with_the_roles_and_the_file_of_each_machine() {
        let check = |role: ServerKind, local: &[Setting], key: &str, value: &str| {
            let machine = MachineSettings {
                name: "m".into(),
                roles: vec![role.into()],
                local: local.to_vec(),
                ..Default::default()
            };
            validate_on(&machine, &Values::from([(key.to_owned(), value.to_owned())]))
                .map_err(|failure| failure.message)
        };
        for role in [ServerKind::Supernode, ServerKind::Node, ServerKind::Gateway] {
            assert_eq!(check(role, &[], "log.filter", "debug"), Ok(()));
            assert!(check(role, &[], "log.filter", "a=b=c").is_err());
        }
        let longer = [Setting::without_secret("chunkserver.timings.election_max", "4s")];
        assert!(check(ServerKind::Node, &[], "chunkserver.timings.election_min", "3s").is_err());
        assert_eq!(check(ServerKind::Node, &longer, "chunkserver.timings.election_min", "3s"), Ok(()));
        assert_eq!(check(ServerKind::Gateway, &[], "chunkserver.timings.election_min", "3s"), Ok(()));
    }
}
