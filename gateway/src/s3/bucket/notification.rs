//! The notification rules of a bucket. The supernodes check their ARNs, event types and limits.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use proto::error::ErrorCode;
use proto::objects::v1::change::Action;
use proto::webhooks::RULES_MAX;
use proto::webhooks::v1::rule::Form;
use proto::webhooks::v1::{Rule, Rules};

use crate::s3::call::Call;
use crate::s3::error::{Code, Error, Result};
use crate::s3::xml::read::{Element, Kind, Schema};
use crate::s3::xml::write::Writer;

/// The element names of one of S3's three kinds of destination. Each kind names a webhook here.
struct Destination {
    form: Form,
    rule: &'static str,
    arn: &'static str,
}

const TOPIC: Destination = Destination { form: Form::Topic, rule: "TopicConfiguration", arn: "Topic" };
const QUEUE: Destination = Destination { form: Form::Queue, rule: "QueueConfiguration", arn: "Queue" };
const LAMBDA: Destination =
    Destination { form: Form::Lambda, rule: "CloudFunctionConfiguration", arn: "CloudFunction" };
const EVENT_BRIDGE: &str = "EventBridgeConfiguration";

/// The root is closed, because a document with only a misspelled element would remove all rules.
const CONFIGURATION: Schema = Schema::new(
    "NotificationConfiguration",
    Kind::Closed(&[
        Schema::new(TOPIC.rule, Kind::Closed(&rule_schema(TOPIC.arn))).repeated(),
        Schema::new(QUEUE.rule, Kind::Closed(&rule_schema(QUEUE.arn))).repeated(),
        Schema::new(LAMBDA.rule, Kind::Closed(&rule_schema(LAMBDA.arn))).repeated(),
        Schema::new(EVENT_BRIDGE, Kind::Open(&[])),
    ]),
);
const FILTER: Kind = Kind::Closed(&[Schema::new("S3Key", Kind::Closed(&[FILTER_RULE.repeated()]))]);
const FILTER_RULE: Schema = Schema::new(
    "FilterRule",
    Kind::Closed(&[Schema::new("Name", Kind::Text).required(), Schema::new("Value", Kind::Text)]),
);

const fn rule_schema(arn: &'static str) -> [Schema; 4] {
    [
        Schema::new("Id", Kind::Text),
        Schema::new(arn, Kind::Text).required(),
        Schema::new("Event", Kind::Text).repeated().required(),
        Schema::new("Filter", FILTER),
    ]
}

pub(in crate::s3) async fn get(call: &Call) -> Result<Response> {
    Ok(to_xml(&call.rules().await?.notifications).into_response())
}

pub(in crate::s3) async fn put(call: &Call, body: &[u8]) -> Result<Response> {
    let change = call.build_change(Action::SetNotifications(Rules { rules: from_xml(body)? }))?;
    let Err(error) = call.caller.objects().change(change).await else { return Ok(StatusCode::OK.into_response()) };
    let cause = error.error_code();
    let mut error = Error::from(error);
    if matches!(cause, ErrorCode::Invalid | ErrorCode::Limit | ErrorCode::WebhookNotFound) {
        error.code = Code::InvalidArgument;
    }
    if cause == ErrorCode::WebhookNotFound {
        error.message.push_str("; an administrator adds it with `dbfs webhook add`");
    }
    Err(error)
}

pub(in crate::s3) fn from_xml(body: &[u8]) -> Result<Vec<Rule>> {
    let document = CONFIGURATION.parse_required(body)?;
    if document.find(EVENT_BRIDGE).is_some() {
        return Err(Error::unsupported("EventBridge; send the events to a webhook"));
    }
    let mut rules = Vec::new();
    for destination in [TOPIC, QUEUE, LAMBDA] {
        for element in document.all(destination.rule) {
            let rule = read_rule(element, &destination)?;
            if rules.iter().any(|earlier| is_repetition(&rule, earlier)) {
                continue;
            }
            if rules.len() == RULES_MAX {
                return Err(Error::argument(format!("a bucket has at most {RULES_MAX} notification rules")));
            }
            rules.push(rule);
        }
    }
    assign_ids(&mut rules);
    Ok(rules)
}

fn read_rule(element: &Element, destination: &Destination) -> Result<Rule> {
    let mut rule = Rule {
        id: element.text("Id").unwrap_or_default().to_owned(),
        arn: element.text(destination.arn).unwrap_or_default().trim().to_owned(),
        events: element.texts("Event").iter().map(|event| event.trim().to_owned()).collect(),
        form: destination.form.into(),
        ..Rule::default()
    };
    for filter in element.child("Filter").child("S3Key").all("FilterRule") {
        let name = filter.text("Name").unwrap_or_default().trim().to_ascii_lowercase();
        let field = match name.as_str() {
            "prefix" => &mut rule.prefix,
            "suffix" => &mut rule.suffix,
            _ => return Err(Error::argument("the name of a filter rule must be prefix or suffix")),
        };
        if field.replace(filter.text("Value").unwrap_or_default().to_owned()).is_some() {
            return Err(Error::argument(format!("a filter has more than one {name}")));
        }
    }
    Ok(rule)
}

/// Each run of `mc event add` appends its rule without an id, so a setup script would pile up copies.
fn is_repetition(rule: &Rule, earlier: &Rule) -> bool {
    let Rule { id, arn, events, prefix, suffix, form } = rule;
    id.is_empty()
        && *form == earlier.form
        && *arn == earlier.arn
        && *events == earlier.events
        && *prefix == earlier.prefix
        && *suffix == earlier.suffix
}

/// Names the rules without an id. Clients add a rule to those that they have read, so some numbers may be taken.
fn assign_ids(rules: &mut [Rule]) {
    let taken = BTreeSet::from_iter(rules.iter().map(|rule| rule.id.clone()));
    let free = (1..=rules.len()).map(|number| format!("rule-{number}")).filter(|id| !taken.contains(id));
    for (rule, id) in rules.iter_mut().filter(|rule| rule.id.is_empty()).zip(free) {
        rule.id = id;
    }
}

pub(in crate::s3) fn to_xml(rules: &[Rule]) -> Writer {
    let mut xml = Writer::new("NotificationConfiguration");
    for rule in rules {
        let destination = match rule.form() {
            Form::Topic => TOPIC,
            Form::Queue => QUEUE,
            Form::Lambda => LAMBDA,
        };
        xml.open(destination.rule).text("Id", &rule.id).text(destination.arn, &rule.arn);
        for event in &rule.events {
            xml.text("Event", event);
        }
        if rule.prefix.is_some() || rule.suffix.is_some() {
            xml.open("Filter").open("S3Key");
            // MinIO's clients recognize these names only in lower case.
            for (name, value) in [("prefix", &rule.prefix), ("suffix", &rule.suffix)] {
                if let Some(value) = value {
                    xml.open("FilterRule").text("Name", name).text("Value", value).close();
                }
            }
            xml.close().close();
        }
        xml.close();
    }
    xml
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(content: &str) -> Result<Vec<Rule>> {
        from_xml(format!("<NotificationConfiguration>{content}</NotificationConfiguration>").as_bytes())
    }

    fn queue(content: &str) -> String {
        format!("<QueueConfiguration>{content}<Event>e</Event><Queue>\r\n arn </Queue></QueueConfiguration>")
    }

    fn filtered(names: &[&str]) -> String {
        let rules = names.iter().map(|name| format!("<FilterRule><Name>{name}</Name><Value> a+</Value></FilterRule>"));
        queue(&format!("<Filter><S3Key>{}</S3Key></Filter>", String::from_iter(rules)))
    }

    #[test]
    fn generated_ids_avoid_the_ids_of_other_rules() {
        let rules =
            parse(&["<Id>rule-2</Id>", "<Id/><Event>a</Event>", "<Event>b</Event>"].map(queue).concat()).unwrap();
        assert_eq!(Vec::from_iter(rules.iter().map(|rule| &rule.id)), ["rule-2", "rule-1", "rule-3"]);
    }

    #[test]
    fn repeated_rule_is_dropped_unless_it_has_an_id() {
        let rules = parse(&["<Id>a</Id>", "", "<Id>b</Id>"].map(queue).concat()).unwrap();
        assert_eq!(Vec::from_iter(rules.iter().map(|rule| &rule.id)), ["a", "b"]);
    }

    #[test]
    fn filter_names_ignore_case_and_values_stay_unchanged() {
        let rules = parse(&[filtered(&["Suffix"]), filtered(&[])].concat()).unwrap();
        assert_eq!((rules[0].arn.as_str(), rules[0].suffix.as_deref()), ("arn", Some(" a+")));
        assert_eq!((&rules[0].prefix, &rules[1].suffix), (&None, &None));
    }

    #[test]
    fn document_with_a_part_that_would_be_ignored_is_refused() {
        for (content, code) in [
            ("<QueueConfigurations/>".to_owned(), Code::MalformedXML),
            ("<TopicConfiguration><Topic>arn</Topic></TopicConfiguration>".to_owned(), Code::MalformedXML),
            (queue("<Filter><Key/></Filter>"), Code::MalformedXML),
            ("<EventBridgeConfiguration/>".to_owned(), Code::NotImplemented),
            (filtered(&["regex"]), Code::InvalidArgument),
            (filtered(&["prefix", "Prefix"]), Code::InvalidArgument),
            (queue("<Id>a</Id>").repeat(RULES_MAX + 1), Code::InvalidArgument),
        ] {
            assert_eq!(parse(&content).unwrap_err().code, code, "{content}");
        }
        assert_eq!(parse(&queue("<Id>a</Id>").repeat(RULES_MAX)).unwrap().len(), RULES_MAX);
    }
}
