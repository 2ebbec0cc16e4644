//! The answer of `/v1/tidings/sites`.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// The agent's own site comes first, and then the others by their round trip.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Site {
    pub name: String,
    pub gateways: Vec<Gateway>,
    /// From the gateway that was asked.
    pub round_trip_ms: Option<f64>,
    /// Its members, if it has answered.
    pub alive: Option<u32>,
    pub failed: Option<u32>,
    /// Why it has not.
    pub fault: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Gateway {
    /// `NODE.SITE`.
    pub name: String,
    pub addr: SocketAddr,
    /// In the pool.
    pub status: String,
    /// It belongs to a second cluster with the name of the site.
    pub is_namesake: bool,
}
