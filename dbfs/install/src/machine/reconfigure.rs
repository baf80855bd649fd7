//! Applies changed settings to a running machine: those of the installation, and after a reload those of its file.
//!
//! Invariant: new settings are on trial until every process that they have restarted serves again. If one does not, the
//! machine returns to the earlier settings. Only settings that have passed are stored, so a crash also ends a trial.

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use client::machines::{Membership, ServerRole};
use common::time::Instant;
use proto::error::ErrorCode;
use proto::machines::v1::{Configuration, SharedSettings};

use super::children::Children;
use super::settings::Settings;
use super::setup::Machine;
use super::summary::{self, Summary};
use crate::local::probe::check_ready;

/// Includes the graceful stop of the gateway, and the time that a node takes to open a full disk.
const TRIAL_TIME_MAX: Duration = Duration::from_secs(180);
/// A process passes only after it has run for this long.
const RUNNING_TIME_MIN: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Reconfiguration {
    trial: Option<Trial>,
    /// The installation's settings that do not work here.
    failed: Option<Refusal>,
    /// Why the latest reload has not applied the file.
    reload_problem: Option<String>,
}

struct Trial {
    earlier: Settings,
    /// The running processes that were restarted.
    restarted: Vec<String>,
    began: Instant,
}

struct Refusal {
    digest: String,
    problem: String,
}

/// The parts of the supervisor that a change of settings acts on.
pub(super) struct Parts<'a> {
    pub(super) context: &'a Context,
    pub(super) machine: &'a mut Machine,
    pub(super) children: &'a mut Children,
}

/// A check-in that has succeeded.
pub(super) struct Contact<'a> {
    pub(super) began: Instant,
    pub(super) membership: &'a Membership,
}

impl Parts<'_> {
    /// The processes that have another configuration under `settings`.
    fn affected_by(&self, settings: &Settings) -> Vec<String> {
        let record = &self.machine.record;
        let current = &self.machine.settings;
        let differs = |process: &&_| {
            settings.config_of(record, process) != current.config_of(record, process)
                || settings.flags_of(record, process) != current.flags_of(record, process)
        };
        record.processes.iter().filter(differs).map(|process| process.name.clone()).collect()
    }

    fn running_affected_by(&self, settings: &Settings) -> Vec<String> {
        let mut names = self.affected_by(settings);
        names.retain(|name| self.children.running_since(name).is_some());
        names
    }

    /// Returns the earlier settings.
    fn switch_to(&mut self, settings: Settings) -> Settings {
        for name in self.affected_by(&settings) {
            self.children.restart(&name, self.context.seams.clock.now());
        }
        std::mem::replace(&mut self.machine.settings, settings)
    }
}

impl Reconfiguration {
    pub(super) const fn is_on_trial(&self) -> bool {
        self.trial.is_some()
    }

    /// Why the machine does not run with the settings that it should have.
    pub(super) fn problem(&self, machine: &Machine) -> Option<String> {
        let missing = machine.settings.missing_file.as_ref().map(|file| {
            format!("{} is missing, so the machine uses the settings that the file last had", file.display())
        });
        self.failed.as_ref().map(|failed| failed.problem.clone()).or_else(|| self.reload_problem.clone()).or(missing)
    }

    pub(super) fn report(&self, machine: &Machine) -> Configuration {
        let Machine { record, settings, kept, .. } = machine;
        let mut processes = Vec::from_iter(&record.processes);
        // Prometheus asks the first address for the others, and the gateway needs no disk.
        processes.sort_by_key(|process| process.role != ServerRole::Gateway);
        Configuration {
            applied_digest: kept.digest.clone(),
            failed_digest: self.failed.as_ref().map(|failed| failed.digest.clone()),
            problem: self.problem(machine).unwrap_or_default(),
            local: settings.describe_local(),
            metrics_addresses: processes.iter().map(|it| record.endpoint(record.metrics_port(it))).collect(),
        }
    }

    /// Takes the installation's settings from a check-in. They wait for the machine's turn if they restart a process.
    pub(super) fn offer(&mut self, parts: Parts<'_>, shared: &SharedSettings) {
        self.failed.take_if(|failed| failed.digest != shared.digest);
        if self.trial.is_some() || self.failed.is_some() || shared.digest == parts.machine.kept.digest {
            return;
        }
        let values = shared.settings.iter().map(|setting| (setting.key.clone(), setting.value.clone())).collect();
        let settings = parts.machine.settings.with_shared(shared.digest.clone(), values);
        match settings.and_then(|settings| settings.validate(&parts.machine.record).map(|_| settings)) {
            Ok(settings) if shared.may_restart || parts.running_affected_by(&settings).is_empty() => {
                self.begin(parts, settings);
            }
            Ok(_) => {}
            Err(failure) => self.refuse_shared(shared.digest.clone(), &failure.message),
        }
    }

    fn refuse_shared(&mut self, digest: String, reason: &str) {
        let problem =
            format!("the installation's changed settings do not work, so it keeps the earlier ones: {reason}");
        self.failed = Some(Refusal { digest, problem });
    }

    /// Reads the file again, and gives failed settings of the installation another try.
    pub(super) fn reload(&mut self, parts: Parts<'_>) {
        self.failed = None;
        match self.read_again(&parts) {
            Ok(settings) => {
                self.reload_problem = None;
                self.begin(parts, settings);
            }
            Err(failure) => {
                self.reload_problem = Some(format!("the reload has changed no setting: {}", failure.message))
            }
        }
    }

    fn read_again(&self, parts: &Parts<'_>) -> Result<Settings, Failure> {
        let Machine { data, record, settings: current, kept, .. } = &*parts.machine;
        let refuse = |reason: &str| Err(Failure::of(ErrorCode::Config, reason));
        if self.trial.is_some() || record.is_founding {
            return refuse("the servers were still starting; reload again");
        }
        let mut settings = Settings::load(parts.context, data, record, kept.clone())?;
        settings.base.supernode.admin.clone_from(&current.base.supernode.admin);
        settings.validate(record)?;
        if settings.base.encryption != current.base.encryption {
            // It could not be undone after a failed trial.
            return refuse("a change of encryption needs a restart of `dbfs server`");
        }
        Ok(settings)
    }

    fn begin(&mut self, mut parts: Parts<'_>, settings: Settings) {
        let restarted = parts.running_affected_by(&settings);
        let earlier = parts.switch_to(settings);
        if restarted.is_empty() {
            parts.machine.kept = parts.machine.settings.kept.clone();
            return;
        }
        parts.context.console.note(&format!("the settings have changed; restarting {}", restarted.join(", ")));
        self.trial = Some(Trial { earlier, restarted, began: parts.context.seams.clock.now() });
    }

    /// Ends the trial once its result is known.
    pub(super) async fn advance(&mut self, mut parts: Parts<'_>, contact: Option<Contact<'_>>) {
        let Some(trial) = self.trial.take() else { return };
        let exit = trial.restarted.iter().find_map(|name| parts.children.last_exit(name)).cloned();
        let is_late = parts.context.seams.clock.now().since(trial.began) > TRIAL_TIME_MAX;
        let reason = match exit {
            Some(exit) => exit,
            None => match find_delay(&parts, &trial.restarted, contact).await {
                None => return accept(parts),
                Some(delay) if is_late => delay,
                Some(_) => {
                    self.trial = Some(trial);
                    return;
                }
            },
        };
        let tried = parts.switch_to(trial.earlier);
        if tried.kept.digest == parts.machine.kept.digest {
            self.reload_problem =
                Some(format!("the changed file does not work, so it keeps the earlier settings: {reason}"));
        } else {
            self.refuse_shared(tried.kept.digest, &reason);
        }
    }
}

fn accept(Parts { context, machine, .. }: Parts<'_>) {
    machine.kept = machine.settings.kept.clone();
    context.console.note("the servers run with the changed settings");
    // The addresses may have changed. The health check does not depend on them.
    let _ = Summary::of(machine).publish(&machine.data);
}

/// Why one of the `restarted` processes has not passed yet.
async fn find_delay(parts: &Parts<'_>, restarted: &[String], contact: Option<Contact<'_>>) -> Option<String> {
    let Some(contact) = contact else { return Some("the check-in with the supernodes fails".to_owned()) };
    for process in parts.machine.record.processes.iter().filter(|process| restarted.contains(&process.name)) {
        let name = &process.name;
        if parts.children.running_since(name).is_none_or(|since| contact.began < since + RUNNING_TIME_MIN) {
            return Some(format!("{name} has not started"));
        }
        if let Err(reason) = check_ready(parts.context, &summary::probe_address(parts.machine, process)).await {
            return Some(format!("{name} is not ready: {reason}"));
        }
        let is_live = contact.membership.peers.iter().any(|peer| peer.name == *name && peer.live);
        if !is_live && process.role != ServerRole::Gateway {
            return Some(format!("{name} does not answer its group"));
        }
    }
    None
}
