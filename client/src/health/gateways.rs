//! The problems of gateways.

use common::human;

use super::{Health, Problem};
use crate::names::{GatewayState, GatewayStatus};

const FIX: &str = "check that it runs and reaches the supernodes; a removed gateway is forgotten after 10 minutes";

pub(super) fn check(gateways: &[GatewayStatus], found: &mut Vec<Problem>) {
    for gateway in gateways.iter().filter(|gateway| gateway.state != GatewayState::Live) {
        let text = format!("gateway {} has sent no heartbeat for {}", gateway.name, human::span(gateway.heartbeat_age));
        found.push(Problem::new(Health::Degraded, text, FIX));
    }
}
