//! Adds gateways to an existing installation. They hold no state, so their number can grow at any start.

use cli::context::Context;
use cli::options::Environment;
use cli::output::failure::Failure;
use cli::output::human;
use proto::error::ErrorCode;
use role::config;

use super::layout::{GATEWAY_PORTS, InstallationDir, Plan};
use super::{ports, provision};

pub(super) const DEFAULT_COUNT: u32 = 1;

/// Returns `plan` with the `wanted` number of gateways. If `wanted` is `None` and the installation predates gateways,
/// adds one gateway. It does so only while the installation is stopped, because running supernodes of the old release
/// would refuse the gateway.
pub(super) fn extend(
    context: &Context,
    home: &InstallationDir,
    plan: Plan,
    wanted: Option<u32>,
) -> Result<Plan, Failure> {
    match wanted {
        Some(count) if plan.predates_gateways() || count as usize != plan.gateways().len() => {
            grow(context, home, &plan, count)
        }
        None if plan.predates_gateways() && home.running_processes(&plan).processes.is_empty() => {
            // A full disk or a missing CA key must not prevent the start.
            Ok(grow(context, home, &plan, DEFAULT_COUNT).unwrap_or_else(|failure| {
                context.console.warn(&format!("cannot add a gateway: {}", failure.message));
                plan
            }))
        }
        _ => Ok(plan),
    }
}

fn grow(context: &Context, home: &InstallationDir, plan: &Plan, count: u32) -> Result<Plan, Failure> {
    let existing = plan.gateways().len();
    let added = count.checked_sub(existing as u32).ok_or_else(|| {
        let message = format!("the installation already has {}", human::count(existing as u64, "gateway"));
        Failure::of(ErrorCode::Exists, message).hint("start it without --gateways, which can only add gateways")
    })?;
    // Request extra ports, because the ports of stopped processes appear free and must be skipped.
    let candidates = ports::find_free(plan.addresses().len() as u32 + added * GATEWAY_PORTS, &context.seams.random);
    let grown = plan.with_gateways(added, candidates.into_iter()).ok_or_else(ports::exhausted)?;
    provision::create_gateways(home, &grown, existing)?;
    Ok(grown)
}

/// Refuses to change the number of gateways while a `dbfs up` in the foreground supervises the installation.
pub(super) fn check_unchanged(plan: Option<&Plan>, wanted: Option<u32>) -> Result<(), Failure> {
    if plan.zip(wanted).is_some_and(|(plan, count)| count as usize != plan.gateways().len()) {
        let message = "cannot change the number of gateways while another `dbfs up` runs the installation";
        return Err(Failure::of(ErrorCode::Exists, message).hint("stop it with `dbfs down` first"));
    }
    Ok(())
}

/// Returns `plan` with the URLs to print. The stored plan does not know whether a gateway's configuration or the
/// environment turns on TLS.
pub(super) fn with_configured_schemes(home: &InstallationDir, plan: &Plan, environment: &Environment) -> Plan {
    let mut plan = plan.clone();
    for gateway in plan.gateways_mut() {
        if config::load(&home.config(&gateway.name), environment, &[]).is_ok_and(|it| it.gateway.tls.enabled) {
            gateway.web = gateway.web.replace("http://", "https://");
            gateway.s3 = gateway.s3.replace("http://", "https://");
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::layout::{Durability, Size};

    #[test]
    fn gateway_with_tls_is_shown_with_https() {
        let directory = tempfile::tempdir().unwrap();
        let home = InstallationDir::new(directory.path().to_owned());
        let size = Size { supernodes: 3, clusters: 1, nodes: 3 };
        let plan = Plan::new(size, Durability::Full, 20_000..).unwrap().with_gateways(2, 20_000..).unwrap();
        let plan = plan.with_s3(20_000..).unwrap();
        for (gateway, enabled) in plan.gateways().iter().zip([true, false]) {
            let file = home.config(&gateway.name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, format!("gateway:\n  tls:\n    enabled: {enabled}\n")).unwrap();
        }
        let shown = with_configured_schemes(&home, &plan, &Environment::default());
        for (gateway, scheme) in shown.gateways().iter().zip(["https://", "http://"]) {
            assert!(
                gateway.web.starts_with(scheme) && gateway.s3.starts_with(scheme),
                "{} {}",
                gateway.web,
                gateway.s3
            );
        }
    }
}
