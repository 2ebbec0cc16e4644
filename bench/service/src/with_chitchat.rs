//! Instances share one flag and their loads, and redirect to the least loaded healthy one.
//!
//! Arguments: the address for gossip, the address for HTTP, the load, and the seed.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Redirect;
use axum::routing::get;
use chitchat::transport::UdpTransport;
use chitchat::{Chitchat, ChitchatConfig, ChitchatId, FailureDetectorConfig, ProtocolVersion};

type Node = Arc<tokio::sync::Mutex<Chitchat>>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [gossip, http, load, seed] = &args[..] else { return Err("expected 4 arguments".into()) };
    let interval = Duration::from_millis(100);
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(gossip.as_str(), now_ms(), gossip.parse()?),
        cluster_id: "service".to_owned(),
        gossip_interval: interval,
        listen_addr: gossip.parse()?,
        seed_nodes: vec![seed.clone()],
        failure_detector_config: FailureDetectorConfig {
            phi_threshold: 5.0,
            initial_interval: interval,
            ..FailureDetectorConfig::default()
        },
        marked_for_deletion_grace_period: Duration::from_secs(3600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let keys = vec![("http".to_owned(), http.clone()), ("load".to_owned(), load.clone())];
    let handle = chitchat::spawn_chitchat(config, keys, &UdpTransport).await?;
    let routes = Router::new()
        .route("/", get(redirect))
        .route("/healthy", get(healthy))
        .route("/flag", get(flag).put(set_flag))
        .with_state(handle.chitchat());
    Ok(axum::serve(tokio::net::TcpListener::bind(http).await?, routes).await?)
}

async fn redirect(State(node): State<Node>) -> Result<Redirect, StatusCode> {
    let node = node.lock().await;
    let loads = node
        .live_nodes()
        .filter_map(|id| node.node_state(id))
        .filter_map(|state| Some((state.get("load")?.parse::<u32>().ok()?, state.get("http")?)));
    let (_, http) = loads.min().ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    Ok(Redirect::temporary(&format!("http://{http}/flag")))
}

async fn healthy(State(node): State<Node>) -> String {
    node.lock().await.live_nodes().count().to_string()
}

/// A node writes only its own keys, so the flag is the newest value of any node, even a dead one.
async fn flag(State(node): State<Node>) -> String {
    let node = node.lock().await;
    let newest = node.node_states().values().filter_map(|state| state.get("flag")).max();
    newest.is_some_and(|value| value.ends_with("true")).to_string()
}

async fn set_flag(State(node): State<Node>, value: String) -> Result<(), StatusCode> {
    let value: bool = value.parse().map_err(|_| StatusCode::BAD_REQUEST)?;
    node.lock().await.self_node_state().set("flag", format!("{:020} {value}", now_ms()));
    Ok(())
}

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}
