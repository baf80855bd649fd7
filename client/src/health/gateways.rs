//! The problems of gateways.

use common::human;

use super::{Health, Problem};
use crate::names::{GatewayState, GatewayStatus};

pub(super) fn check(gateways: &[GatewayStatus], found: &mut Vec<Problem>) {
    let (live, silent): (Vec<_>, Vec<_>) = gateways.iter().partition(|gateway| gateway.state == GatewayState::Live);
    // Gateways store nothing, so any gateway can replace another.
    let health = if live.is_empty() { Health::Degraded } else { Health::Healthy };
    for gateway in silent {
        let text = format!("gateway {} has sent no heartbeat for {}", gateway.name, human::span(gateway.heartbeat_age));
        found.push(Problem::new(health, text, "restart it; a removed gateway is forgotten after 10 minutes"));
    }
}
