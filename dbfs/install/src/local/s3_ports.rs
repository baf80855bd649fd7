//! Adds the missing S3 ports to the gateways of an existing installation.
//!
//! Invariant: a gateway's configuration is changed before the plan, and an address in the configuration takes
//! precedence. An interrupted change is therefore completed at the next start.

use cli::context::Context;
use cli::output::failure::Failure;
use proto::error::ErrorCode;
use role::config::Config;

use super::layout::{InstallationDir, Plan};
use super::ports;
use crate::text_file;

/// Returns `plan` with an S3 port for every stopped gateway. A failure is only a warning, because a full disk must not
/// prevent the start.
pub(super) fn add_missing(context: &Context, home: &InstallationDir, mut plan: Plan) -> Plan {
    let running = home.running_processes(&plan).processes;
    let lacking = plan.gateways().iter().filter(|one| one.s3.is_empty() && !running.contains_key(&one.name));
    for name in Vec::from_iter(lacking.map(|gateway| gateway.name.clone())) {
        match add(context, home, &plan, &name) {
            Ok(changed) => plan = changed,
            Err(failure) => context.console.warn(&format!("cannot add an S3 port to {name}: {}", failure.message)),
        }
    }
    plan
}

fn add(context: &Context, home: &InstallationDir, plan: &Plan, name: &str) -> Result<Plan, Failure> {
    let file = home.config(name);
    let refuse = |reason: &str| Failure::of(ErrorCode::Config, format!("{}: {reason}", file.display()));
    let text = text_file::read(&file)?;
    let gateway = common::config::parse::<Config>(&text).map_err(|reason| refuse(&reason))?.gateway;
    let mut address = gateway.s3.listen;
    if address.is_empty() {
        // Request extra ports, because the ports of stopped processes appear free and must be skipped.
        let candidates = ports::find_free(plan.addresses().len() as u32 + 1, &context.seams.random);
        address = plan.unused_addresses(candidates.into_iter()).next().ok_or_else(ports::exhausted)?;
        let text = with_listen(&text, &address).ok_or_else(|| refuse("set gateway.s3.listen in this file"))?;
        text_file::replace(&file, &text)?;
    } else if plan.addresses().contains(&address.as_str()) {
        return Err(refuse(&format!("another listener of the installation uses {address}")));
    }
    let plan = plan.with_s3_url(name, &format!("{}://{address}", if gateway.tls.enabled { "https" } else { "http" }));
    home.save(&plan)?;
    Ok(plan)
}

/// Inserts `gateway.s3.listen` into the configuration `text` and keeps its comments. Returns `None` if the layout of
/// the text does not allow that.
fn with_listen(text: &str, address: &str) -> Option<String> {
    let mut lines: Vec<&str> = text.lines().collect();
    let section = lines.iter().position(|line| line.trim_end() == "gateway:")?;
    let setting = format!("  s3:\n    listen: {address}");
    lines.insert(section + 1, &setting);
    let changed = lines.join("\n") + "\n";
    let mut expected = common::config::parse::<Config>(text).ok()?.gateway;
    address.clone_into(&mut expected.s3.listen);
    (common::config::parse::<Config>(&changed).ok()?.gateway == expected).then_some(changed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_is_inserted_only_if_nothing_else_changes() {
        let changed = with_listen("# mine\ngateway:\n  name: g\n", "127.0.0.1:1");
        assert_eq!(changed.unwrap(), "# mine\ngateway:\n  s3:\n    listen: 127.0.0.1:1\n  name: g\n");
        for text in ["gateway: {name: g}\n", "gateway:\n    name: g\n", "gateway:\n  s3: {region: r}\n"] {
            assert_eq!(with_listen(text, "127.0.0.1:1"), None, "{text}");
        }
    }
}
