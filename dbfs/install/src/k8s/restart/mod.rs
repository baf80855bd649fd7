//! `dbfs k8s restart`: the Helm chart's hook after an installation, upgrade or rollback.
//!
//! It has no time limit, because a server that encrypts its data may need hours to start. It keeps no state, so it can
//! be interrupted and repeated.

mod plan;
#[cfg(test)]
mod tests;

use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use common::units::Span;
use hyper::{Method, StatusCode};
use proto::error::ErrorCode;
use serde_json::{Value, json};

use super::api::{APPS, Api, CORE, SERVERS, ServiceAccount};
use super::object::{is_terminating, list, name, text};
use plan::{Phase, Servers, Step, missing_driver_part, outdated_daemons};

const DRIVER: &str = "app.kubernetes.io/name=dbfs-csi";
const MOUNTERS: &str = "app.kubernetes.io/name=dbfs-csi,app.kubernetes.io/component=csi-mounter";

#[derive(Clone, Debug, clap::Args)]
pub(super) struct RestartArgs {
    /// Time between two checks of the pods
    #[arg(long, value_name = "TIME", default_value = "2s")]
    interval: Span,
    #[command(flatten)]
    account: ServiceAccount,
    /// Print the pods that would be replaced
    #[arg(short = 'n', long)]
    dry_run: bool,
}

pub(super) async fn run(context: &Context, args: RestartArgs) -> Result<(), Failure> {
    let api = Api::open(context, &args.account)?;
    let mut replaced = Vec::new();
    if args.dry_run {
        replaced.extend(observe(&api).await?.outdated().map(|pod| name(pod).to_owned()));
    } else {
        for phase in [Phase::Repair, Phase::Evict] {
            replaced.extend(finish(context, &api, phase, args.interval.get()).await?);
        }
        wait_for_driver(context, &api, args.interval.get()).await?;
    }
    let mounters = api.list(CORE, "pods", MOUNTERS).await?;
    let mounters = outdated_daemons(&mounters, &api.list(APPS, "controllerrevisions", MOUNTERS).await?);
    report_mounters(context, &mounters);
    let mounters: Vec<&str> = mounters.into_iter().map(name).collect();
    let result = json!({ "replaced": replaced, "outdated_mounters": mounters, "dry_run": args.dry_run });
    context.console.answer(&result, || {
        let verb = if args.dry_run { "would replace" } else { "replaced" };
        if replaced.is_empty() { "no server is outdated".to_owned() } else { format!("{verb} {}", replaced.join(", ")) }
    })
}

/// Without this wait, Helm would report success although Kubernetes refuses the driver's pods.
async fn wait_for_driver(context: &Context, api: &Api<'_>, interval: Duration) -> Result<(), Failure> {
    let mut shown = String::new();
    loop {
        let daemon_sets = api.list(APPS, "daemonsets", DRIVER).await?;
        let Some(part) = missing_driver_part(&daemon_sets, &api.list(APPS, "deployments", DRIVER).await?) else {
            return Ok(());
        };
        if part != shown {
            context.console.note(&format!("waiting for {part}; `kubectl -n {} get events` shows why", api.namespace()));
            shown = part;
        }
        context.seams.clock.sleep(interval).await;
    }
}

fn report_mounters(context: &Context, outdated: &[&Value]) {
    if outdated.is_empty() {
        return;
    }
    let names: Vec<&str> = outdated.iter().copied().map(name).collect();
    context.console.note(&format!(
        "not restarted, because that interrupts volumes: {}. Drain each pod's host, then delete the pod.",
        names.join(", ")
    ));
    // The mounters of 0.3.0 took the CA certificate from its secret.
    let volumes = outdated.iter().flat_map(|pod| list(pod, "/spec/volumes"));
    if let Some(secret) = volumes.map(|volume| text(volume, "/secret/secretName")).find(|secret| !secret.is_empty()) {
        context.console.warn(&format!("until then, their hosts can read the whole secret {secret}"));
    }
}

async fn observe(api: &Api<'_>) -> Result<Servers, Failure> {
    let mut sets = api.list(APPS, "statefulsets", SERVERS).await?;
    sets.retain(|set| !is_terminating(set));
    Ok(Servers {
        sets,
        deployments: api.list(APPS, "deployments", SERVERS).await?,
        pods: api.list(CORE, "pods", SERVERS).await?,
    })
}

/// Runs `phase` to its end, and returns the pods that it replaced.
async fn finish(context: &Context, api: &Api<'_>, phase: Phase, interval: Duration) -> Result<Vec<String>, Failure> {
    let mut replaced = Vec::new();
    let mut shown = String::new();
    loop {
        let servers = observe(api).await?;
        let state = match servers.next_step(phase) {
            None => return Ok(replaced),
            Some(Step::Wait(subject)) => format!("waiting for {subject}"),
            Some(Step::Replace(pod)) => {
                if remove(api, pod, phase).await? {
                    replaced.push(name(pod).to_owned());
                    format!("replacing {}", name(pod))
                } else {
                    format!("waiting for Kubernetes to allow the removal of {}", name(pod))
                }
            }
            Some(Step::Fail(pod)) => {
                let message = format!("{} keeps crashing, so no further pod is restarted", name(pod));
                let logs = format!("kubectl -n {} logs --all-containers {}", api.namespace(), name(pod));
                return Err(Failure::of(ErrorCode::Process, message)
                    .hint(format!("read `{logs}`, then correct the values or run `helm rollback`")));
            }
        };
        if state != shown {
            context.console.note(&state);
            shown = state;
        }
        context.seams.clock.sleep(interval).await;
    }
}

/// Returns false if the disruption budget refuses, or if the pod has changed since it was read.
async fn remove(api: &Api<'_>, pod: &Value, phase: Phase) -> Result<bool, Failure> {
    let path = format!("pods/{}", name(pod));
    let reply = match phase {
        // A deletion bypasses the disruption budget, so it must fail if the pod has become ready.
        Phase::Repair => {
            let options = json!({ "preconditions": { "resourceVersion": text(pod, "/metadata/resourceVersion") } });
            api.send(Method::DELETE, CORE, &path, Some(&options)).await?
        }
        Phase::Evict => {
            let eviction = json!({
                "apiVersion": "policy/v1",
                "kind": "Eviction",
                "metadata": { "name": name(pod) },
                "deleteOptions": { "preconditions": { "uid": text(pod, "/metadata/uid") } },
            });
            api.send(Method::POST, CORE, &format!("{path}/eviction"), Some(&eviction)).await?
        }
    };
    match reply.status {
        StatusCode::TOO_MANY_REQUESTS | StatusCode::CONFLICT | StatusCode::NOT_FOUND => Ok(false),
        _ => reply.into_body().map(|_| true),
    }
}
