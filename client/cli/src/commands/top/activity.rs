//! Formats the load of users, clients, mounts and buckets. Performs no I/O.

use std::time::Duration;

use client::activity::{Activity, Grouping, Rates};

use crate::output::human;

/// The total, for example `120.4 requests/s, 80 MiB/s read, 2 KiB/s written`.
pub(super) fn summarize(activity: &Activity) -> String {
    let [requests, read, written] = rate_cells(activity.total);
    let whose = if activity.only_own { "your load: " } else { "" };
    format!("{whose}{requests} requests/s, {read} read, {written} written")
}

pub(super) fn headings(by: Grouping) -> Vec<&'static str> {
    let names: &[&str] = match by {
        Grouping::User => &["USER"],
        Grouping::Client => &["CLIENT", "USER"],
        Grouping::Mount => &["MOUNT", "USER"],
        Grouping::Bucket => &["BUCKET"],
    };
    [names, &["REQUESTS/S", "READ", "WRITTEN"]].concat()
}

/// The cells below the [`headings`]. Unix users follow their row, and the rest of the load follows the named rows.
pub(super) fn rows(activity: &Activity) -> Vec<Vec<String>> {
    let has_user = matches!(activity.by, Grouping::Client | Grouping::Mount);
    let cells = |name: &str, user: Option<&str>, rates: Rates| -> Vec<String> {
        let user = has_user.then(|| user.unwrap_or("-").to_owned());
        std::iter::once(name.to_owned()).chain(user).chain(rate_cells(rates)).collect()
    };
    let mut named = Vec::new();
    for row in &activity.rows {
        let user = row.user.as_deref();
        named.push(cells(&row.name, user, row.rates));
        for part in &row.unix_users {
            let name = part.name.clone().unwrap_or_else(|| part.uid.to_string());
            named.push(cells(&format!("  {}/{name}", user.unwrap_or_default()), user, part.rates()));
        }
    }
    let rest = [("(others)", activity.others), ("(unattributed)", activity.unattributed)];
    let rest = rest.into_iter().filter(|(_, rates)| *rates != Rates::default());
    named.into_iter().chain(rest.map(|(name, rates)| cells(name, None, rates))).collect()
}

/// One warning for each server whose load is missing.
pub(super) fn warnings(activity: &Activity) -> impl Iterator<Item = String> {
    activity.uncounted_servers.iter().map(|reason| format!("{reason}, so its load is not counted"))
}

fn rate_cells(rates: Rates) -> [String; 3] {
    let rate = |bytes| human::rate(bytes, Duration::from_secs(1));
    [
        format!("{:.1}", rates.requests_per_second),
        rate(rates.read_bytes_per_second),
        rate(rates.written_bytes_per_second),
    ]
}

#[cfg(test)]
mod tests {
    use client::activity::{ActivityRow, UnixUserActivity};

    use super::*;

    #[test]
    fn unix_users_follow_their_login_by_name_or_id() {
        let unix_user = |uid, name: Option<&str>| UnixUserActivity {
            uid,
            name: name.map(str::to_owned),
            requests_per_second: 2.0,
            read_bytes_per_second: 0,
            written_bytes_per_second: 0,
        };
        let row =
            |name: &str| ActivityRow { name: name.to_owned(), user: Some(name.to_owned()), ..ActivityRow::default() };
        let server = ActivityRow { unix_users: vec![unix_user(1001, Some("ann")), unix_user(7, None)], ..row("nas") };
        let cells = rows(&Activity { rows: vec![server, row("bob")], ..Activity::default() });
        let lines = Vec::from_iter(cells.iter().map(|cells| cells[..2].join(" ")));
        assert_eq!(lines, ["nas 0.0", "  nas/ann 2.0", "  nas/7 2.0", "bob 0.0"]);
    }
}
