//! One panel of a dashboard: its form in the source, and its Grafana JSON.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Panel {
    title: String,
    #[serde(default)]
    description: String,
    unit: String,
    #[serde(default, rename = "type")]
    kind: Kind,
    /// The lowest value that is shown in red.
    bad_from: Option<f64>,
    /// The lowest value that is shown in green.
    good_from: Option<f64>,
    #[serde(default)]
    texts: Vec<Text>,
    /// Maps each legend text to its PromQL expression.
    queries: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    /// A chart over time.
    #[default]
    Chart,
    /// The value at the end of the time range.
    Stat,
}

/// A text that is shown in place of a value.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Text {
    value: i32,
    text: String,
    color: String,
}

impl Panel {
    pub(super) fn validate(&self) -> Result<()> {
        let title = &self.title;
        ensure!(!self.description.trim().is_empty(), "the panel {title:?} has no description");
        ensure!(self.bad_from.and(self.good_from).is_none(), "the panel {title:?} has both bad_from and good_from");
        Ok(())
    }

    /// The height in rows of Grafana's grid.
    pub(super) const fn height(&self) -> usize {
        match self.kind {
            Kind::Chart => 8,
            Kind::Stat => 5,
        }
    }

    /// `expand` turns a query of the source into PromQL.
    pub(super) fn to_json(&self, id: usize, place: &Value, expand: impl Fn(&str) -> String) -> Value {
        // With a range query, a stat would show the last value of a series that has ended.
        let is_stat = self.kind == Kind::Stat;
        let targets = ('A'..).zip(&self.queries).map(|(id, (legend, query))| {
            json!({
                "refId": id, "datasource": data_source(), "expr": expand(query), "legendFormat": legend,
                "instant": is_stat, "range": !is_stat,
            })
        });
        json!({
            "type": if is_stat { "stat" } else { "timeseries" },
            "title": self.title,
            "description": self.description,
            "datasource": data_source(),
            "fieldConfig": {"defaults": self.field_defaults(), "overrides": []},
            "options": self.options(),
            "targets": targets.collect::<Vec<_>>(),
            "id": id,
            "gridPos": place,
        })
    }

    fn options(&self) -> Value {
        match self.kind {
            Kind::Chart => json!({
                "tooltip": {"mode": "multi", "sort": "desc"},
                "legend": {"showLegend": true, "displayMode": "list", "placement": "bottom", "calcs": []},
            }),
            Kind::Stat => json!({
                "textMode": "value_and_name", "colorMode": "value", "graphMode": "none", "justifyMode": "auto",
                "orientation": "auto", "wideLayout": true, "showPercentChange": false,
                "percentChangeColorMode": "standard", "reduceOptions": {"calcs": ["last"]},
            }),
        }
    }

    fn field_defaults(&self) -> Value {
        if self.kind == Kind::Chart {
            return json!({"unit": self.unit});
        }
        let steps = match (self.bad_from, self.good_from) {
            (Some(from), _) => json!([{"color": "green", "value": null}, {"color": "red", "value": from}]),
            (None, Some(from)) => json!([{"color": "red", "value": null}, {"color": "green", "value": from}]),
            (None, None) => json!([{"color": "text", "value": null}]),
        };
        // Without this mapping, "No data" has the colour of the lowest threshold.
        let mut mappings = vec![json!({
            "type": "special", "options": {"match": "null+nan", "result": {"text": "No data", "color": "orange"}},
        })];
        for Text { value, text, color } in &self.texts {
            mappings.push(json!({"type": "value", "options": {(value.to_string()): {"text": text, "color": color}}}));
        }
        json!({"unit": self.unit, "thresholds": {"mode": "absolute", "steps": steps}, "mappings": mappings})
    }
}

pub(super) fn data_source() -> Value {
    json!({"type": "prometheus", "uid": "${datasource}"})
}
