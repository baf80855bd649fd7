//! Removes the names of users, buckets and key-value stores from metrics (P9).
//!
//! The series of users are dropped, and so are those of buckets, which often have a user's name. Those of stores are
//! merged instead, because alerts about lost shards need them.

use prometheus::proto::{Counter, Gauge, Metric, MetricFamily};

/// The label value that stands for all stores. It is not a valid name.
const HIDDEN: &str = "(hidden)";

pub(crate) fn drop_users(families: &mut Vec<MetricFamily>) {
    families.retain(|family| !has_label(family, "user") && !has_label(family, "bucket"));
}

pub(crate) fn hide_stores(families: &mut [MetricFamily]) {
    families.iter_mut().filter(|family| has_label(family, "store")).for_each(merge_stores);
}

fn has_label(family: &MetricFamily, name: &str) -> bool {
    family.get_metric().iter().flat_map(Metric::get_label).any(|label| label.name() == name)
}

/// Adds up counters and gauges, and keeps the highest of ratios.
fn merge_stores(family: &mut MetricFamily) {
    let is_ratio = family.name().ends_with("_ratio");
    let combine = |one: f64, other: f64| if is_ratio { one.max(other) } else { one + other };
    let mut merged: Vec<Metric> = Vec::new();
    for mut series in family.take_metric() {
        for label in series.mut_label().iter_mut().filter(|label| label.name() == "store") {
            label.set_value(HIDDEN.to_owned());
        }
        let Some(total) = merged.iter_mut().find(|total| total.get_label() == series.get_label()) else {
            merged.push(series);
            continue;
        };
        // The family's type decides which of the two is shown.
        let mut counter = Counter::default();
        counter.set_value(combine(total.get_counter().get_value(), series.get_counter().get_value()));
        total.set_counter(counter);
        let mut gauge = Gauge::default();
        gauge.set_value(combine(total.get_gauge().get_value(), series.get_gauge().get_value()));
        total.set_gauge(gauge);
    }
    family.set_metric(merged);
}

#[cfg(test)]
mod tests {
    use prometheus::{IntCounterVec, IntGaugeVec, Opts, Registry, TextEncoder};

    use super::*;

    #[test]
    fn series_of_stores_are_merged_without_their_names() {
        let registry = Registry::new();
        let requests = IntCounterVec::new(Opts::new("requests_total", "A test."), &["store", "outcome"]).unwrap();
        requests.with_label_values(&["payroll", "ok"]).inc_by(2);
        requests.with_label_values(&["sessions", "ok"]).inc_by(3);
        requests.with_label_values(&["sessions", "busy"]).inc();
        registry.register(Box::new(requests)).unwrap();
        for name in ["full_ratio", "lost"] {
            let gauge = IntGaugeVec::new(Opts::new(name, "A test."), &["store"]).unwrap();
            gauge.with_label_values(&["payroll"]).set(1);
            gauge.with_label_values(&["sessions"]).set(2);
            registry.register(Box::new(gauge)).unwrap();
        }
        let mut families = registry.gather();
        hide_stores(&mut families);
        let text = TextEncoder::new().encode_to_string(&families).unwrap();
        let expected = [
            r#"full_ratio{store="(hidden)"} 2"#,
            r#"lost{store="(hidden)"} 3"#,
            r#"requests_total{outcome="busy",store="(hidden)"} 1"#,
            r#"requests_total{outcome="ok",store="(hidden)"} 5"#,
        ];
        assert_eq!(Vec::from_iter(text.lines().filter(|line| !line.starts_with('#'))), expected);
    }
}
