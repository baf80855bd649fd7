//! Collects the violations of a run, so that one does not hide the next.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use super::supernodes::SUPERNODES;
use crate::faults::Environment;
use crate::host::HostId;
use crate::system::now;

/// How long a fault may still cause errors after its end. TCP backs off for about as long as the fault has lasted.
const AFTERMATH: Duration = Duration::from_secs(15);
const SHOWN_MAX: usize = 30;

#[derive(Default)]
struct State {
    violations: Vec<String>,
    /// The end of the last fault of each host.
    fault_ends: BTreeMap<HostId, Duration>,
    is_stopping: bool,
    /// The schedule waits for a program to call [`Verdict::offer_pause`].
    wants_pause: bool,
    offered_pause: Option<HostId>,
    last_id: u64,
}

/// Cloning it is cheap.
#[derive(Clone)]
pub struct Verdict {
    pub environment: Environment,
    state: Rc<RefCell<State>>,
}

impl Verdict {
    pub fn new(environment: Environment) -> Self {
        Self { environment, state: Rc::default() }
    }

    pub fn reject(&self, violation: String) {
        tracing::error!(violation);
        self.state.borrow_mut().violations.push(format!("{:8.3} {violation}", now().as_secs_f64()));
    }

    pub fn check(&self) {
        let violations = &self.state.borrow().violations;
        let shown = violations[..violations.len().min(SHOWN_MAX)].join("\n");
        assert!(violations.is_empty(), "{} violations:\n{shown}", violations.len());
    }

    pub fn record_fault(&self, host: HostId, end: Duration) {
        self.state.borrow_mut().fault_ends.insert(host, end);
    }

    /// Whether a fault can explain the failure of a call that `host` began at `start`.
    pub fn excuses(&self, host: HostId, start: Duration) -> bool {
        let ends = &self.state.borrow().fault_ends;
        SUPERNODES.iter().chain([&host]).filter_map(|host| ends.get(host)).any(|end| start < *end + AFTERMATH)
    }

    pub fn ask_for_pause(&self) {
        self.state.borrow_mut().wants_pause = true;
    }

    /// Marks a point in a program at which the schedule may pause its machine. Returns whether it has done so.
    pub async fn offer_pause(&self, host: HostId) -> bool {
        let is_wanted = std::mem::take(&mut self.state.borrow_mut().wants_pause);
        if is_wanted {
            self.state.borrow_mut().offered_pause = Some(host);
            self.environment.faults.subscribe().changed().await.unwrap();
        }
        is_wanted
    }

    pub fn take_offered_pause(&self) -> Option<HostId> {
        self.state.borrow_mut().offered_pause.take()
    }

    pub fn stop_programs(&self) {
        self.state.borrow_mut().is_stopping = true;
    }

    pub fn is_stopping(&self) -> bool {
        self.state.borrow().is_stopping
    }

    /// A number that the run has not used, and that is larger than all earlier ones.
    pub fn new_id(&self) -> u64 {
        let state = &mut *self.state.borrow_mut();
        state.last_id += 1;
        state.last_id
    }
}
