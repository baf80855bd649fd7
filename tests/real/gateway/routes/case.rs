//! A test case: one request, and a check of whether the request took effect.

use serde_json::Value;

use super::callers::Callers;
use crate::gateway::team::call;
use crate::gateway::web::{Reply, Web};

#[derive(Clone, Copy)]
pub(super) enum Observer {
    Admin,
    Owner,
    Caller,
}

#[derive(Default)]
pub(super) struct Case {
    target: String,
    headers: Vec<(&'static str, String)>,
    body: Value,
    marker: String,
    probe: Option<(Observer, String)>,
}

/// A request whose response contains `marker` only if the request is permitted.
pub(super) fn read(target: impl ToString, marker: &str) -> Case {
    Case { marker: marker.to_owned(), ..change(target) }
}

pub(super) fn change(target: impl ToString) -> Case {
    Case { target: target.to_string(), ..Case::default() }
}

impl Case {
    pub(super) fn body(self, body: Value) -> Self {
        Self { body, ..self }
    }

    pub(super) fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// The request has taken effect if the number of occurrences of `marker` in the response to `probe` changes.
    pub(super) fn with_probe(self, observer: Observer, probe: impl ToString, marker: &str) -> Self {
        Self { probe: Some((observer, probe.to_string())), marker: marker.to_owned(), ..self }
    }

    pub(super) fn with_list_probe(self, list: &str, marker: &str) -> Self {
        self.with_probe(Observer::Admin, format!("GET {list}"), marker)
    }

    /// The effect is that `/team/docs/NAME` appears or disappears.
    pub(super) fn with_file_probe(self, name: &str) -> Self {
        self.with_list_probe(&format!("stat?path=/team/docs/{name}"), "modified_millis")
    }

    pub(super) fn logs_out(self, observer: Observer) -> Self {
        self.with_probe(observer, "GET session", "role")
    }

    pub(super) fn ends_logins(&self) -> bool {
        self.probe.as_ref().is_some_and(|(_, probe)| probe == "GET session")
    }

    pub(super) fn is_change(&self) -> bool {
        self.probe.is_some()
    }

    /// Returns the response, and whether the request had its effect.
    pub(super) fn run(&self, callers: &Callers, method: &str, caller: &Web) -> (Reply, bool) {
        let observe = || {
            let (observer, probe) = self.probe.as_ref()?;
            let web = match observer {
                Observer::Admin => &callers.team.admin,
                Observer::Owner => callers.owner(),
                Observer::Caller => caller,
            };
            Some(self.count_markers(&call(web, probe, Value::Null)))
        };
        let before = observe();
        let web = self.headers.iter().fold(caller.clone(), |web, (name, value)| web.with(name, value));
        let reply = call(&web, &format!("{method} {}", self.target), self.body.clone());
        let has_effect = if self.is_change() { observe() != before } else { self.count_markers(&reply) > 0 };
        (reply, has_effect)
    }

    fn count_markers(&self, reply: &Reply) -> usize {
        let headers = ["etag", "location", "tus-extension", "upload-offset"];
        let text = headers.map(|name| format!("{name}: {}\n", reply.header(name))).concat() + &reply.text();
        text.matches(&self.marker).count()
    }
}
