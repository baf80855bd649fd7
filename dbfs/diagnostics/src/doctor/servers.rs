//! Compares the versions, feature levels and clocks of all servers.
//!
//! Invariant: a slow reply is never reported as clock skew. A server reads its clock between the request and the reply,
//! so only a reading outside that interval proves skew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cli::context::Context;
use cli::output::failure::Failure;
use cli::output::human;
use client::health::members;
use client::names::Report;
use common::tls::{self, ALPN_CONTROL};
use futures::future::join_all;
use proto::server::v1::server_client::ServerClient;
use proto::server::v1::{InspectReply, InspectRequest};

use super::finding::Finding;

const ANSWER_MAX: Duration = Duration::from_secs(5);
/// The same threshold as in the `DbfsClockSkew` alert.
const SKEW_MAX: Duration = Duration::from_secs(5);
const FINISH_UPGRADE: &str = "upgrade the older servers one at a time";

struct Answer<'a> {
    server: &'a str,
    reply: InspectReply,
    /// The clock of this machine before the request and after the reply.
    sent_millis: u64,
    received_millis: u64,
}

/// Queries all servers and compares their replies. Skips servers that do not respond, because the reachability check
/// reports them.
pub(super) async fn compare(context: &Context, ca_pem: &str, installation: &Report) -> Result<Vec<Finding>, Failure> {
    let (config, clock) = (&Arc::new(tls::client_config(ca_pem, ALPN_CONTROL)?), &context.seams.clock);
    let asked = members(installation).map(|(member, role)| async move {
        let channel = proto::control::connect(&context.seams.network, &member.control, &role, Arc::clone(config));
        let mut server = ServerClient::new(channel.ok()?);
        let sent_millis = clock.wall().as_millis();
        let reply = clock.timeout(ANSWER_MAX, server.inspect(InspectRequest {})).await?.ok()?.into_inner();
        Some(Answer { server: &member.name, reply, sent_millis, received_millis: clock.wall().as_millis() })
    });
    let answers: Vec<Answer<'_>> = join_all(asked).await.into_iter().flatten().collect();
    Ok(check_versions(&answers).into_iter().chain(check_levels(&answers)).chain(check_clocks(&answers)).collect())
}

fn check_versions(answers: &[Answer<'_>]) -> Option<Finding> {
    let version = |answer: &Answer<'_>| format!("version {}", human::plain(&answer.reply.version));
    let first = version(answers.first()?);
    if answers.iter().any(|answer| version(answer) != first) {
        let all = list(answers.iter().map(|answer| (version(answer), answer.server)));
        return Some(Finding::hint(format!("the servers run different versions: {all}"), FINISH_UPGRADE));
    }
    let (text, own) = (format!("all servers that answer run {first}"), concat!("version ", env!("CARGO_PKG_VERSION")));
    Some(match first == own {
        true => Finding::ok(text),
        false => Finding::hint(format!("{text}, and this command is {own}"), "upgrade the older side"),
    })
}

fn check_levels(answers: &[Answer<'_>]) -> Option<Finding> {
    let replies = || answers.iter().map(|answer| (&answer.reply, answer.server));
    replies().next()?;
    if let Some((reply, server)) = replies().find(|(reply, _)| !reply.not_serving_because.is_empty()) {
        let text = format!("{server} does not serve: {}", human::plain(&reply.not_serving_because));
        return Some(Finding::problem(text, "see the log of its group's leader"));
    }
    let waiting = replies().filter(|(reply, _)| reply.feature_level < reply.feature_level_known);
    let waiting = list(
        waiting.map(|(reply, server)| (format!("{} of {}", reply.feature_level, reply.feature_level_known), server)),
    );
    if !waiting.is_empty() {
        return Some(Finding::hint(
            format!("servers work below their highest feature level: {waiting}"),
            FINISH_UPGRADE,
        ));
    }
    let levels = list(replies().map(|(reply, server)| (reply.feature_level.to_string(), server)));
    Some(Finding::ok(format!("the servers work at their highest feature level: {levels}")))
}

/// Lists each distinct value with the servers that report it.
fn list<'a>(values: impl Iterator<Item = (String, &'a str)>) -> String {
    let mut servers: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (value, server) in values {
        servers.entry(value).or_default().push(server);
    }
    let each: Vec<String> = servers.iter().map(|(value, names)| format!("{value} ({})", names.join(", "))).collect();
    each.join(", ")
}

fn check_clocks(answers: &[Answer<'_>]) -> Vec<Finding> {
    let (mut found, mut bound_millis) = (Vec::new(), None);
    for Answer { server, reply, sent_millis, received_millis } in answers {
        let read = reply.wall_time_millis;
        let (ahead, behind) = (read.saturating_sub(*received_millis), sent_millis.saturating_sub(read));
        let skew = Duration::from_millis(ahead.max(behind));
        if skew > SKEW_MAX {
            let side = if ahead > behind { "ahead of" } else { "behind" };
            let text = format!("the clock of {server} is {} {side} the local clock", human::span(skew));
            found.push(Finding::problem(text, "run chrony or systemd-timesyncd on both machines"));
        }
        bound_millis = bound_millis.max(Some(read.abs_diff(*sent_millis).max(read.abs_diff(*received_millis))));
    }
    if let Some(millis) = bound_millis.filter(|_| found.is_empty()) {
        found.push(Finding::ok(format!("the clocks of the servers are within {millis} ms of the local clock")));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::super::finding::State;
    use super::*;

    /// An answer that took 20 s.
    fn answer(change: impl FnOnce(&mut InspectReply)) -> Answer<'static> {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let mut reply = InspectReply {
            version,
            feature_level: 2,
            feature_level_known: 2,
            wall_time_millis: 110_000,
            ..InspectReply::default()
        };
        change(&mut reply);
        Answer { server: "a1", reply, sent_millis: 100_000, received_millis: 120_000 }
    }

    #[test]
    fn a_wrong_clock_is_a_problem_and_a_slow_answer_is_not() {
        let judged = |millis| check_clocks(&[answer(|reply| reply.wall_time_millis = millis)]).remove(0);
        let states = [94_000, 100_000, 120_000, 126_000].map(|millis| judged(millis).state);
        assert_eq!(states, [State::Problem, State::Ok, State::Ok, State::Problem]);
        assert!(judged(94_000).text.contains("a1 is 6.0s behind") && judged(126_000).text.contains("6.0s ahead"));
    }

    #[test]
    fn an_unfinished_upgrade_is_reported() {
        let (same, newer) = (|| answer(|_| {}), || answer(|reply| reply.version = "99.0.0".to_owned()));
        assert_eq!(check_versions(&[same(), same()]).unwrap().state, State::Ok);
        assert!(check_versions(&[same(), newer()]).unwrap().text.contains("version 99.0.0 (a1)"));
        assert!(check_versions(&[newer()]).unwrap().text.contains("this command is"));
        assert_eq!(check_levels(&[same()]).unwrap().state, State::Ok);
        let waiting = check_levels(&[same(), answer(|reply| reply.feature_level_known = 3)]).unwrap();
        assert!(waiting.state == State::Hint && waiting.text.ends_with("2 of 3 (a1)"), "{waiting:?}");
        let stuck = check_levels(&[same(), answer(|reply| reply.not_serving_because = "why".to_owned())]).unwrap();
        assert!(stuck.state == State::Problem && stuck.text == "a1 does not serve: why", "{stuck:?}");
    }
}
