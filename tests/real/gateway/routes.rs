//! Calls every route of `/openapi.json` as every class of caller (P9).
//!
//! A permitted request must have its effect, or show its data. Any other request must do neither. The callers
//! without valid credentials also make every request while `/team/docs` is public.

mod callers;
mod case;
mod rows;

use std::collections::BTreeSet;

use serde_json::json;

use self::callers::{Callers, Class, OWNER};
use self::rows::{ROWS, Row};
use super::document::operations;
use super::team::{Team, parse_request};
use super::web::Reply;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Outcome {
    Permitted,
    /// The request succeeds, but omits the data.
    Filtered,
    Refused(u16),
}

fn expected(class: Class, method: &str, is_public: bool, letters: &str, is_published: bool) -> Outcome {
    let is_change = !matches!(method, "GET" | "HEAD" | "OPTIONS");
    let column = match class {
        Class::OtherOrigin if is_change => return Outcome::Refused(403),
        Class::NoCsrfHeader if is_change && !is_public => return Outcome::Refused(403),
        Class::Unauthenticated if !is_public => return Outcome::Refused(401),
        Class::Column(column) => column,
        Class::OtherOrigin | Class::NoCsrfHeader | Class::Unauthenticated => OWNER,
    };
    match letters.as_bytes()[column] {
        b'+' => Outcome::Permitted,
        b'f' => Outcome::Filtered,
        b'D' => Outcome::Refused(403),
        b'P' if is_published => Outcome::Permitted,
        b'N' | b'P' => Outcome::Refused(404),
        _ => panic!("unknown letter in {letters}"),
    }
}

fn check_problem(reply: &Reply) {
    assert_eq!(reply.header("content-type"), "application/problem+json");
    let problem = reply.json();
    assert_eq!(problem["status"], reply.status);
    assert_eq!(problem["request_id"], reply.header("x-request-id"));
    assert!(problem["code"].as_str().unwrap().starts_with("E_"), "{problem}");
}

fn route_of(row: &Row) -> String {
    let (method, path) = parse_request(row.0);
    format!("{method} {path}")
}

#[test]
fn every_route_permits_exactly_the_callers_with_its_right() {
    let _request_load = dbfs_tests::reserve(6);
    let team = Team::start();
    let document = team.anonymous.get("/openapi.json").expect(200).json();
    let operations = operations(&document);
    let served: BTreeSet<String> = operations.keys().cloned().collect();
    let differing = &served ^ &ROWS.iter().flat_map(|rows| rows.iter()).map(route_of).collect();
    assert!(differing.is_empty(), "routes/rows.rs and /openapi.json differ in {differing:#?}");

    let (mut callers, mut wrong) = (Callers::new(team), Vec::new());
    let mut names = (1000..).map(|number| format!("object{number}"));
    for row @ (_, letters, prepare) in ROWS.iter().flat_map(|rows| rows.iter()) {
        let (route, method) = (route_of(row), parse_request(row.0).0);
        let operation = operations[&route];
        let is_public = operation["security"] == json!([{}]);
        let mut unused = None;
        let everyone = 0..callers.all.len();
        let anonymous = |index: &usize| is_public || matches!(callers.all[*index].1, Class::Unauthenticated);
        let while_published = everyone.clone().filter(anonymous).map(|index| (index, true));
        let turns: Vec<_> = while_published.chain(everyone.map(|index| (index, false))).collect();
        let mut was_published = false;
        for (index, is_published) in turns {
            if std::mem::replace(&mut was_published, is_published) != is_published {
                let change = if is_published { "add" } else { "remove" };
                let grant = json!({"path": "/team/docs", "everyone": true, change: ["list", "read"]});
                callers.team.change("PATCH grants", grant);
            }
            let case = unused.take().unwrap_or_else(|| prepare(&callers, &names.next().unwrap()));
            let (name, class, web) = &callers.all[index];
            let (reply, has_effect) = case.run(&callers, method, web);
            let outcome = match reply.status {
                status if operation["responses"].get(status.to_string()).is_none() => Outcome::Refused(status),
                _ if has_effect => Outcome::Permitted,
                _ => Outcome::Filtered,
            };
            let wanted = expected(*class, method, is_public, letters, is_published);
            if outcome != wanted || has_effect != (wanted == Outcome::Permitted) {
                let text = reply.text();
                wrong
                    .push(format!("{route} as {name}: {outcome:?}, not {wanted:?}; effect: {has_effect}; {text:.200}"));
            } else if reply.status >= 400 && method != "HEAD" {
                check_problem(&reply);
            }
            if has_effect && case.ends_logins() {
                callers.log_in_again();
            }
            unused = Some(case).filter(|case| !(has_effect && case.is_change()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
