//! Instances share one flag and their loads, and redirect to the least loaded healthy one.
//!
//! Arguments: the address for gossip, the address for HTTP, the load, and the seed.

use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Redirect;
use axum::routing::get;
use tidings::flags::ValueType;
use tidings::{Config, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [gossip, http, load, seed] = &args[..] else { return Err("expected 4 arguments".into()) };
    let config = Config::local().detect_within(Duration::from_secs(1));
    let node = Node::builder(gossip).bind(gossip).join([seed]).config(config);
    let node = node.tag("http", http).tag("load", load).start().await?;
    let routes = Router::new()
        .route("/", get(redirect))
        .route("/healthy", get(healthy))
        .route("/flag", get(flag).put(set_flag))
        .with_state(node);
    Ok(axum::serve(tokio::net::TcpListener::bind(http).await?, routes).await?)
}

async fn redirect(State(node): State<Node>) -> Result<Redirect, StatusCode> {
    let members = node.members();
    let loads = members
        .healthy()
        .filter_map(|member| Some((member.tag("load")?.parse::<u32>().ok()?, member.tag("http")?)));
    let (_, http) = loads.min().ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    Ok(Redirect::temporary(&format!("http://{http}/flag")))
}

async fn healthy(State(node): State<Node>) -> String {
    node.members().healthy().count().to_string()
}

async fn flag(State(node): State<Node>) -> String {
    node.flags().get_bool("flag").unwrap_or(false).to_string()
}

async fn set_flag(State(node): State<Node>, value: String) -> Result<(), StatusCode> {
    let set = node.flags().set("flag", ValueType::Bool, value).await;
    set.map(drop).map_err(|_| StatusCode::BAD_REQUEST)
}
