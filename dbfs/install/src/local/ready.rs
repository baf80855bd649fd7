//! Waits until an installation is ready, based on its reported status instead of a fixed delay.

use std::time::Duration;

use cli::connection::Target;
use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use client::Client;
use client::names::{ClusterState, GatewayState, Login, NodeInfo, NodeState, Report};
use proto::error::ErrorCode;

use super::launch::{ExitedProcess, LocalProcesses};
use super::layout::{Cluster, InstallationDir, Kind, Plan, Process, voters};
use super::probe::check_ready;
use super::start_status::{Row, StartStatus};
use crate::text_file;

/// The longest wait for readiness. After it, the start fails unless the installation can already serve requests.
const READY_TIMEOUT: Duration = Duration::from_secs(90);
/// If a process is missing, stop waiting once the status of the others has been stable for this long.
const UNCHANGED_AFTER: Duration = Duration::from_secs(8);
/// How long to wait if a wrong password prevents reading the status. The wait only detects processes that exit early.
const LOCKED_OUT_AFTER: Duration = Duration::from_secs(3);
/// A process that fails at start-up exits within this time.
const EARLY_EXIT_WINDOW: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(150);
/// The timeout of one request: a process that is still starting does not answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The first administrator of a local installation.
pub(crate) const ADMIN: &str = "admin";

pub(crate) struct Readiness {
    /// Logged in as the administrator if `login` is `Some`.
    pub(crate) client: Client,
    /// `None` if the administrator's password is no longer the one in the installation's directory.
    pub(crate) login: Option<Login>,
    /// Processes that could not be started, or have ended.
    pub(crate) missing: Vec<ExitedProcess>,
    /// Processes that run but are not ready, each with its state.
    pub(crate) waiting: Vec<String>,
    /// The clusters that have a leader, so that their founders no longer need `--found`.
    pub(crate) led: Vec<String>,
}

/// The addresses and CA of the installation in `home`, and the administrator's password if its file can be read.
pub(super) fn target(home: &InstallationDir, plan: &Plan) -> Result<(Target, Option<String>), Failure> {
    let ca = home.ca().join("ca.pem");
    let target = Target { supernodes: plan.seeds(), ca_pem: text_file::read(&ca)?, profile: None };
    common::private::check_private(&home.password_file())?;
    let password = common::text::Secret::read_file(&home.password_file()).ok();
    Ok((target, password.map(|password| password.text)))
}

/// Waits until every group has its leader and voters, and every node is live. If processes are `missing`, waits until
/// the status of the others no longer changes.
pub(crate) async fn wait(
    context: &Context,
    target: &Target,
    password: Option<&str>,
    plan: &Plan,
    processes: &mut LocalProcesses,
    mut missing: Vec<ExitedProcess>,
) -> Result<Readiness, Failure> {
    let clock = &context.seams.clock;
    let mut display = StartStatus::new(&context.console);
    let began = clock.now();
    let (mut known, mut shown, mut changed) = (None, Vec::new(), began);
    loop {
        missing.extend(processes.reap_exited());
        if context.shutdown.is_triggered() {
            return Err(Failure::interrupted());
        }
        if known.is_none() {
            let logging_in = Box::pin(log_in(context, target, password, plan.founded));
            // The timeout grows, because on a busy machine every password check may exceed the initial timeout.
            let timeout = REQUEST_TIMEOUT.max(clock.now().since(began) / 3);
            known = context.shutdown.guard(clock.timeout(timeout, logging_in)).await.flatten().flatten();
        }
        let status = match &known {
            Some((client, Some(_))) => {
                clock.timeout(REQUEST_TIMEOUT, client.monitoring().report()).await.and_then(Result::ok)
            }
            _ => None,
        };
        let gateways = gateway_rows(plan, status.as_ref());
        let rows = with_missing([rows(plan, status.as_ref()), gateways].concat(), &missing);
        let waiting: Vec<String> = rows
            .iter()
            .filter(|row| !row.ready && missing.iter().all(|ended| ended.name != row.name))
            .map(|row| format!("{} ({})", row.name, row.state))
            .collect();
        let now = clock.now();
        if rows != shown {
            changed = now;
            shown.clone_from(&rows);
        }
        if !missing.is_empty() {
            display.enable_details();
        }
        display.show(rows, now.since(began));
        let is_whole = waiting.is_empty()
            && missing.is_empty()
            && now.since(began) > EARLY_EXIT_WINDOW
            && all_accept_connections(context, plan).await;
        let is_locked_out = matches!(known, Some((_, None)));
        let is_over = is_whole
            || !missing.is_empty() && now.since(changed) > UNCHANGED_AFTER
            || now.since(began) > READY_TIMEOUT
            || is_locked_out && now.since(began) > LOCKED_OUT_AFTER;
        if is_over {
            let led = status.as_ref().map(|status| clusters_with_leader(plan, status)).unwrap_or_default();
            return match known {
                // Without the administrator's login, the status of the clusters cannot be read, so the list of
                // clusters with a leader (`led`) is ignored.
                Some((client, login)) if !led.is_empty() || login.is_none() => {
                    Ok(Readiness { client, login, missing, waiting, led })
                }
                _ if missing.is_empty() => Err(not_ready(context, plan, &waiting).await),
                _ => Err(cannot_serve(&missing)),
            };
        }
        context.shutdown.guard(clock.sleep(POLL)).await;
    }
}

fn gateway_rows(plan: &Plan, report: Option<&Report>) -> Vec<Row> {
    let row = |process: &Process| {
        let mut live = report.iter().flat_map(|report| &report.gateways).filter(|one| one.state == GatewayState::Live);
        let ready = live.any(|one| one.name == process.name || one.url == process.web);
        let state = if ready { "live" } else { "starting" }.to_owned();
        Row { group: "gateways".to_owned(), name: process.name.clone(), address: process.web.clone(), state, ready }
    };
    plan.gateways().iter().map(row).collect()
}

/// Whether every process accepts connections. The status alone is not enough, because it may still show a
/// process that has exited.
async fn all_accept_connections(context: &Context, plan: &Plan) -> bool {
    for (process, _, _) in plan.processes() {
        if context.seams.network.connect(process.address()).await.is_err() {
            return false;
        }
    }
    true
}

/// The names of the clusters with a leader; empty if the names group has none.
fn clusters_with_leader(plan: &Plan, status: &Report) -> Vec<String> {
    let has_leader = |cluster: &&Cluster| recent_state(cluster, status).is_some_and(|state| state.leader.is_some());
    match status.names.leader {
        Some(_) => plan.clusters.iter().filter(has_leader).map(|cluster| cluster.name.clone()).collect(),
        None => Vec::new(),
    }
}

/// The state of `cluster`, unless its report may be from the previous run.
fn recent_state<'a>(cluster: &Cluster, status: &'a Report) -> Option<&'a ClusterState> {
    let state = status.clusters.iter().find(|state| state.name == cluster.name);
    state.filter(|state| state.has_fresh_report())
}

fn with_missing(mut rows: Vec<Row>, missing: &[ExitedProcess]) -> Vec<Row> {
    for row in &mut rows {
        if missing.iter().any(|ended| ended.name == row.name) {
            "does not run".clone_into(&mut row.state);
            row.ready = false;
        }
    }
    rows
}

/// Asks each process why it is not ready.
async fn not_ready(context: &Context, plan: &Plan, waiting: &[String]) -> Failure {
    let mut lines = vec![format!("not ready after {} s: {}", READY_TIMEOUT.as_secs(), waiting.join(", "))];
    for (process, ..) in plan.processes() {
        if let Err(reason) = check_ready(context, &process.metrics).await {
            lines.push(format!("  {}: {reason}", process.name));
        }
    }
    Failure::of(ErrorCode::Start, lines.join("\n"))
}

fn cannot_serve(missing: &[ExitedProcess]) -> Failure {
    // A server reports why it exited in its last log lines: `error[CODE]: ...`.
    let each: Vec<String> = missing.iter().map(ExitedProcess::to_string).collect();
    Failure::of(ErrorCode::ChildEnded, format!("the installation cannot serve requests: {}", each.join("\n")))
}

/// Connects and logs in. Returns a client without a login if the password is wrong, and `None` if nothing answers.
async fn log_in(
    context: &Context,
    target: &Target,
    password: Option<&str>,
    is_founded: bool,
) -> Option<(Client, Option<Login>)> {
    let client = context.connect(target, None).await.ok()?;
    let Some(password) = password else {
        return Some((client, None));
    };
    match client.login(ADMIN, password).await {
        Ok(login) => Some((client, Some(login))),
        // During the first start the administrator may not exist yet.
        Err(error) if is_founded && error.is_denied() => Some((client, None)),
        Err(_) => None,
    }
}

/// The rows to show for `status`, which is `None` if the supernodes have not answered yet.
fn rows(plan: &Plan, status: Option<&Report>) -> Vec<Row> {
    let supernodes = plan.supernodes.iter().map(|process| {
        let names = status.map(|status| &status.names);
        let leader = names.and_then(|names| names.leader.as_ref());
        let member = names.and_then(|names| names.members.iter().find(|member| member.control == process.control));
        let state = match member {
            _ if status.is_none() => "starting",
            None => "joining",
            Some(member) => member.role(leader),
        };
        // A supernode on another host may have taken this one's vote.
        let voters = names.map_or(0, |names| names.members.iter().filter(|member| member.voter).count());
        Row {
            group: "supernodes".to_owned(),
            name: process.name.clone(),
            address: process.control.clone(),
            state: state.to_owned(),
            ready: leader.is_some() && member.is_some_and(|member| member.voter || voters >= plan.supernodes.len()),
        }
    });
    let clusters = plan.clusters.iter().flat_map(|cluster| {
        let state = status.and_then(|status| recent_state(cluster, status));
        let is_retired = status.is_some_and(|status| is_retired(plan, cluster, status));
        cluster.nodes.iter().map(move |process| {
            let row = node_row(process, cluster, state);
            if is_retired { Row { state: "retired".to_owned(), ready: true, ..row } } else { row }
        })
    });
    supernodes.chain(clusters).collect()
}

/// Whether `cluster` is retired. A founded cluster has registered, so it must be retired if it is missing from the
/// status.
fn is_retired(plan: &Plan, cluster: &Cluster, status: &Report) -> bool {
    plan.is_founded(Kind::Chunkserver(cluster))
        && !status.clusters.is_empty()
        && status.clusters.iter().all(|state| state.name != cluster.name)
}

fn node_row(process: &Process, cluster: &Cluster, state: Option<&ClusterState>) -> Row {
    let row = |state: String, ready| Row {
        group: format!("cluster {}", cluster.name),
        name: process.name.clone(),
        address: process.data.clone(),
        state,
        ready,
    };
    let is_own = |node: &&NodeInfo| node.member.data == process.data || node.member.name == process.name;
    let Some((state, node)) = state.and_then(|state| Some((state, state.nodes.iter().find(is_own)?))) else {
        return row("starting".to_owned(), false);
    };
    let role = node.member.role(state.leader.as_ref());
    let is_live = matches!(node.state, NodeState::Live | NodeState::Draining | NodeState::Drained);
    let refuses = match state.refuses_because.as_str() {
        reason if is_live && !state.accepts_files => format!(" ({reason})"),
        _ => String::new(),
    };
    let expected = voters(u32::try_from(cluster.nodes.len()).unwrap_or(u32::MAX)).min(state.voters_wanted) as usize;
    let has_voters = state.nodes.iter().filter(|node| node.member.voter).count() >= expected;
    // An installation that is out of space must still start, so that files can be deleted.
    // A cluster that lacks master keys stays idle until an administrator adds them.
    let is_serving = state.accepts_files
        || state.refuses_because == proto::no_key::CLUSTER
        || client::health::is_draining(state)
        || proto::no_space::is_reason(&state.refuses_because);
    row(
        format!("{}, {role}{refuses}", human::word(&node.state)),
        is_live && has_voters && state.leader.is_some() && is_serving,
    )
}
