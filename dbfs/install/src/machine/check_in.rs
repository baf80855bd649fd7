//! One exchange between a machine and the supernodes: the machine reports its state, and receives certificates,
//! settings and the addresses of its peers. A machine with a supernode also logs in and retires members that are no
//! longer needed.

use std::time::Duration;

use cli::connection::{Target, expiry};
use cli::context::Context;
use cli::output::failure::Failure;
use client::Client;
use client::machines::{CheckIn, CheckedIn, ServerRole};
use client::names::{Login, Report};
use client::profile::Profile;
use common::time::{Instant, WallTime};
use proto::error::ErrorCode;
use proto::machines::v1::{Configuration, SharedSettings};

use super::setup::Machine;
use super::{founding, join, master_key, profile, retire};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The state that is kept between exchanges.
#[derive(Default)]
pub(super) struct Session {
    connection: Option<(Target, Client)>,
    login: Option<AdminLogin>,
    saved_profile: Option<Profile>,
}

struct AdminLogin {
    login: Login,
    renew_at: Instant,
    expires: WallTime,
}

/// The results of the steps that succeeded.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) has_founded: bool,
    pub(super) reply: Option<CheckedIn>,
    /// Why `reply` lacks a role that the machine was granted.
    pub(super) deferred_role: Option<String>,
    pub(super) shared: Option<SharedSettings>,
    /// The status, if the machine is logged in.
    pub(super) status: Option<Report>,
    /// The processes of this machine that have left their groups.
    pub(super) retired: Vec<String>,
    pub(super) failure: Option<Failure>,
}

impl Session {
    pub(super) fn client(&self) -> Option<&Client> {
        self.connection.as_ref().map(|(_, client)| client)
    }

    pub(super) async fn exchange(
        &mut self,
        context: &Context,
        machine: &Machine,
        report: &CheckIn,
        configuration: Configuration,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        let steps = Box::pin(self.run_steps(context, machine, report, configuration, &mut outcome));
        let result = context.seams.clock.timeout(TIMEOUT, steps).await;
        let silence = || Err(Failure::of(ErrorCode::Start, "no majority of the supernodes answers"));
        outcome.failure = result.unwrap_or_else(silence).err();
        outcome
    }

    async fn run_steps(
        &mut self,
        context: &Context,
        machine: &Machine,
        report: &CheckIn,
        configuration: Configuration,
        outcome: &mut Outcome,
    ) -> Result<(), Failure> {
        let Machine { data, record, key, settings, .. } = machine;
        let client = self.connect(context, machine).await?;
        if record.is_founding {
            let request = join::request(record, settings, key);
            Box::pin(founding::complete(context, &client, data, settings, record, &request)).await?;
            outcome.has_founded = true;
        }
        let mut reply = Box::pin(check_in(&client, report, configuration)).await?;
        outcome.deferred_role =
            Box::pin(master_key::defer_supernode(context, record, settings, &mut reply.membership)).await;
        let may_log_in = reply.membership.roles.contains(&ServerRole::Supernode);
        outcome.shared = reply.shared.take();
        outcome.reply = Some(reply);
        if !may_log_in {
            return Ok(());
        }
        self.log_in(context, &client, machine).await?;
        let saved = self.save_profile(context, machine);
        let status = outcome.status.insert(client.monitoring().report().await?);
        outcome.retired = retire::retire_unneeded(&client, status, record).await;
        saved
    }

    async fn connect(&mut self, context: &Context, machine: &Machine) -> Result<Client, Failure> {
        let target =
            Target { supernodes: machine.record.supernodes(), ca_pem: machine.record.ca_pem.clone(), profile: None };
        if let Some((known, client)) = &self.connection
            && known.supernodes == target.supernodes
            && known.ca_pem == target.ca_pem
        {
            return Ok(client.clone());
        }
        let client = context.connect(&target, self.login.as_ref().map(|admin| admin.login.token.clone())).await?;
        client.connection().on_wait(|reason| tracing::debug!(reason, "the check-in is waiting"));
        self.connection = Some((target, client.clone()));
        Ok(client)
    }

    /// Logs in if the login is halfway to its expiry, or was revoked.
    async fn log_in(&mut self, context: &Context, client: &Client, machine: &Machine) -> Result<(), Failure> {
        let clock = &context.seams.clock;
        let is_fresh = self.login.as_ref().is_some_and(|admin| clock.now() < admin.renew_at);
        if is_fresh && !client.users().whoami().await.is_err_and(|error| error.is_denied()) {
            return Ok(());
        }
        let login = client.machines().log_in(&machine.key).await?;
        client.connection().set_token(login.token.clone());
        let renew_at = clock.now() + login.expires_in / 2;
        self.login = Some(AdminLogin { renew_at, expires: expiry(clock.wall(), &login), login });
        Ok(())
    }

    fn save_profile(&mut self, context: &Context, machine: &Machine) -> Result<(), Failure> {
        let Some(AdminLogin { login, expires, .. }) = &self.login else { return Ok(()) };
        let mut current =
            Profile::new(machine.record.supernodes(), machine.record.ca_pem.clone(), login.user.name.clone())
                .with_token(login.token.clone(), *expires);
        current.data_dir = Some(machine.data.path().to_owned());
        if self.saved_profile.as_ref() != Some(&current) {
            profile::save(context, &machine.data, &current, self.saved_profile.is_none())?;
            self.saved_profile = Some(current);
        }
        Ok(())
    }
}

/// A request for the certificate of a role that the machine has lost is denied. It then asks only for its roles.
async fn check_in(client: &Client, report: &CheckIn, configuration: Configuration) -> Result<CheckedIn, client::Error> {
    match client.machines().check_in(report, Some(configuration.clone())).await {
        Err(error) if error.error_code() == ErrorCode::Denied => {
            let report = CheckIn { certificates: Vec::new(), ..report.clone() };
            client.machines().check_in(&report, Some(configuration)).await
        }
        result => result,
    }
}
