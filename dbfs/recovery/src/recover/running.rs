//! `dbfs node recover` while the machine's `dbfs server` runs. The running members tell which groups have lost their
//! majority, and which survivor has the latest log. The other survivors then fence themselves, and rejoin.
//!
//! Invariant (P7): a group that has a majority is neither stopped nor rebuilt. That is checked before the question,
//! after it, and once more when the new timeline is staged.

use std::collections::BTreeSet;
use std::time::Duration;

use cli::commands::next_step;
use cli::context::Context;
use cli::output::failure::Failure;
use common::ids::LogEntryId;
use consensus::rebuild::{RunningMember, Survey};
use install::machine::local::LocalMachine;
use proto::error::ErrorCode;

use super::{Args, Others, Outcome, commit, no_such_member, prepare, rank, warn_of_loss};
use crate::stopped::Server;

/// How long a recovered group may take to serve.
const START_TIME_MAX: Duration = Duration::from_secs(120);
/// How long to wait for the other survivors, and then for the machine's login and the report of its cluster.
const FOLLOW_TIME_MAX: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(500);

/// A group that has lost its majority.
struct LostGroup<'a> {
    name: &'a str,
    /// Its members on this machine.
    members: Vec<&'a Server>,
    survey: Survey,
}

pub(super) async fn run(context: &Context, machine: &LocalMachine, args: &Args) -> Result<(), Failure> {
    let console = &context.console;
    let mut servers = Vec::new();
    for file in machine.running_configs()? {
        servers.extend(Server::load(context, &file, &[], args.group.as_slice())?);
    }
    if servers.is_empty() {
        return Err(no_such_member());
    }
    let mut groups = find_lost_groups(context, &servers).await?;
    let mut questions = Vec::new();
    for group in &groups {
        let planned = group.plan()?;
        console.message(&format!(
            "{} has no majority here: there is no answer from {}. If they are only cut off, they still serve their own \
             clients, and the recovery discards those changes: repair the network instead",
            group.name,
            console.name(&group.survey.silent.join(", "))
        ));
        warn_of_loss(console, &planned);
        questions.push(format!("{} the only member of {}", planned.node, group.name));
        if args.dry_run {
            console.item(&planned, || planned.describe_plan())?;
        }
    }
    if args.dry_run {
        return Ok(());
    }
    context.confirm(format!("Make {}?", questions.join(", and "))).await?;
    // The majority may have returned while the question was open.
    let confirmed = Vec::from_iter(groups.iter().map(|group| group.name));
    groups = find_lost_groups(context, &servers).await?;
    groups.retain(|group| confirmed.contains(&group.name));
    Box::pin(rebuild(context, machine, &groups)).await?;
    for group in &groups {
        group.wait_until_serving(context).await?;
    }
    print_next_step(context, machine).await;
    Ok(())
}

/// Fails if there is no such group.
async fn find_lost_groups<'a>(context: &Context, servers: &'a [Server]) -> Result<Vec<LostGroup<'a>>, Failure> {
    let mut lost = Vec::new();
    let mut intact = Vec::new();
    for name in BTreeSet::from_iter(servers.iter().map(|server| server.group.as_str())) {
        let members = Vec::from_iter(servers.iter().filter(|server| server.group == name));
        match survey(context, &members).await? {
            Some(survey) if survey.has_majority => intact.push(name),
            Some(survey) => lost.push(LostGroup { name, members, survey }),
            None => context.console.warn(&format!("no member of {name} answers on this machine, so it is left out")),
        }
    }
    if !lost.is_empty() {
        return Ok(lost);
    }
    if intact.is_empty() {
        return Err(Failure::of(ErrorCode::NotRunning, "no supernode or node answers on this machine")
            .hint("use another machine, or stop `dbfs server` on all machines and repeat the command"));
    }
    let hint = match intact.contains(&proto::SUPERNODES) {
        true => {
            "nothing was changed; `dbfs status` shows what is down, and `dbfs cluster retire` gives up a lost cluster"
        }
        false => "nothing was changed; to recover the supernodes, run this on a machine with a running supernode",
    };
    let message = format!("there is nothing to recover here: a majority runs in {}", intact.join(" and "));
    Err(Failure::of(ErrorCode::ClusterAlive, message).hint(hint))
}

/// `None` if none of `members` answers.
async fn survey(context: &Context, members: &[&Server]) -> Result<Option<Survey>, Failure> {
    for member in members {
        if let Some(survey) = Box::pin(member.survey(context)).await? {
            return Ok(Some(survey));
        }
    }
    Ok(None)
}

/// Keeps the machine's members of `groups` stopped meanwhile.
async fn rebuild(context: &Context, machine: &LocalMachine, groups: &[LostGroup<'_>]) -> Result<(), Failure> {
    let names = Vec::from_iter(groups.iter().flat_map(|group| &group.members).map(|member| member.name().to_owned()));
    let _hold = machine.hold(context, &names).await?;
    for group in groups {
        let ranked = rank(context, &group.members, Others::MinorityRuns).await?;
        let Some((survivor, followers)) = ranked.split_first() else { continue };
        let rebuild = prepare(context, survivor, Others::MinorityRuns).await?;
        group.check_is_latest(rebuild.last_entry())?;
        let outcome = Outcome::of(&survivor.group, &rebuild, false);
        commit(context, survivor, followers, rebuild).await?;
        context.console.item(&outcome, || format!("recovered {} from {}", outcome.group, outcome.node))?;
    }
    context.console.flush()
}

impl LostGroup<'_> {
    fn is_local(&self, member: &RunningMember) -> bool {
        self.members.iter().any(|server| server.name() == member.name)
    }

    fn plan(&self) -> Result<Outcome, Failure> {
        let survivor = self.survey.running.iter().find(|member| self.is_local(member)).ok_or_else(no_such_member)?;
        self.check_is_latest(survivor.last_entry)?;
        let LogEntryId { term, index } = survivor.last_entry;
        let mut fenced = Vec::from_iter(self.survey.running.iter().map(|member| member.name.clone()));
        fenced.retain(|name| *name != survivor.name);
        fenced.extend(self.survey.silent.iter().cloned());
        let node = survivor.name.clone();
        Ok(Outcome { group: self.name.to_owned(), node, term, entry: index.get(), fenced, dry_run: true })
    }

    /// Fails if a survivor on another machine has a later log than `own`.
    fn check_is_latest(&self, own: LogEntryId) -> Result<(), Failure> {
        let later = self.survey.running.iter().find(|member| member.last_entry > own && !self.is_local(member));
        let Some(RunningMember { name, host, .. }) = later else { return Ok(()) };
        let group = self.name;
        let message = format!("{group} was not recovered: {name} has changes that never reached this machine");
        let hint = format!("run `dbfs node recover --group {group}` on machine {host}");
        Err(Failure::of(ErrorCode::NodeUnfit, message).hint(hint))
    }

    /// Waits until the group has a leader, and until the other survivors have rejoined.
    async fn wait_until_serving(&self, context: &Context) -> Result<(), Failure> {
        let clock = &context.seams.clock;
        let name = self.name;
        context.console.note(&format!("waiting until {name} serves"));
        let began = clock.now();
        let mut serving_since = None;
        loop {
            if let Some(current) = survey(context, &self.members).await?.filter(|current| current.has_majority) {
                if current.running.len() >= self.survey.running.len() {
                    return Ok(());
                }
                let since = *serving_since.get_or_insert(clock.now());
                if clock.now().since(since) > FOLLOW_TIME_MAX {
                    context.console.warn(&format!("some survivors have not rejoined {name} yet: see `dbfs status`"));
                    return Ok(());
                }
            } else if clock.now().since(began) > START_TIME_MAX {
                return Err(Failure::of(ErrorCode::Start, format!("{name} is recovered, but does not serve yet"))
                    .hint("do not recover it again; read logs/ in the server's data directory"));
            }
            clock.sleep(POLL_PERIOD).await;
        }
    }
}

/// Waits until the next command can log in, and the machine's own cluster cannot be taken for a lost one.
async fn print_next_step(context: &Context, machine: &LocalMachine) {
    let clock = &context.seams.clock;
    let began = clock.now();
    while machine.has_supernode() && clock.now().since(began) < FOLLOW_TIME_MAX {
        if let Some(client) = Box::pin(machine.connect_once_reporting(context)).await {
            return Box::pin(next_step::print_after_recovery(context, &client)).await;
        }
        clock.sleep(POLL_PERIOD).await;
    }
    context.console.note("next: check `dbfs status`, and confirm the recovery with `dbfs backup confirm`");
}
