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

/// The cells below the [`headings`]. The rest of the load follows the named rows.
pub(super) fn rows(activity: &Activity) -> Vec<Vec<String>> {
    let has_user = matches!(activity.by, Grouping::Client | Grouping::Mount);
    let cells = |name: &str, user: Option<&str>, rates: Rates| -> Vec<String> {
        let user = has_user.then(|| user.unwrap_or("-").to_owned());
        std::iter::once(name.to_owned()).chain(user).chain(rate_cells(rates)).collect()
    };
    let named = activity.rows.iter().map(|row| cells(&row.name, row.user.as_deref(), row.rates));
    let rest = [("(others)", activity.others), ("(unattributed)", activity.unattributed)];
    let rest = rest.into_iter().filter(|(_, rates)| *rates != Rates::default());
    named.chain(rest.map(|(name, rates)| cells(name, None, rates))).collect()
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
