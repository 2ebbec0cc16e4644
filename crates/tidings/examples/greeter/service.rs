//! A greeting that clients read and change at any instance, and that survives each of them.

use std::error::Error;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Redirect;
use axum::routing::get;
use tidings::{Builder, Config, Node, Service};

/// Joins the cluster. Returns the node and the routes of this instance.
pub(crate) async fn start(node: Builder, port: u16) -> Result<(Node, Router), Box<dyn Error>> {
    let node = node.config(Config::local()).start().await?;
    node.joined().await?;
    node.services().register(Service::new("greeter", port)).await?;
    let routes = Router::new()
        .route("/", get(redirect))
        .route("/greeting", get(read).put(change))
        .with_state(node.clone());
    Ok((node, routes))
}

/// Sends clients to the first instance that is healthy.
async fn redirect(State(node): State<Node>) -> Result<Redirect, StatusCode> {
    let instances = node.discover("greeter").healthy().instances();
    let first = instances.first().ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    let (host, port) = first.target();
    Ok(Redirect::temporary(&format!("http://{host}:{port}/greeting")))
}

async fn read(State(node): State<Node>) -> Result<Vec<u8>, StatusCode> {
    let greeting = node.keyspace("greeter").get("greeting").await;
    greeting.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?.ok_or(StatusCode::NOT_FOUND)
}

async fn change(State(node): State<Node>, greeting: String) -> StatusCode {
    match node.keyspace("greeter").set("greeting", greeting).await {
        Ok(_) => StatusCode::NO_CONTENT,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::body::{Body, to_bytes};
    use axum::http::{Request, header::LOCATION};
    use tidings::testing::Network;
    use tokio::time::sleep;
    use tower::ServiceExt;

    use super::*;

    /// Calls an instance without a socket. Returns where it redirects, or else its answer.
    async fn call(routes: &Router, method: &str, path: &str, body: &str) -> String {
        let request = Request::builder().method(method).uri(path);
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let response = routes.clone().oneshot(request).await.unwrap();
        if let Some(location) = response.headers().get(LOCATION) {
            return location.to_str().unwrap().to_owned();
        }
        String::from_utf8(to_bytes(response.into_body(), 1000).await.unwrap().to_vec()).unwrap()
    }

    async fn three_instances(network: &Network) -> [(Node, Router); 3] {
        let a = start(network.node("a"), 80).await.unwrap();
        let b = start(network.node("b"), 80).await.unwrap();
        let c = start(network.node("c"), 80).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        [a, b, c]
    }

    #[tokio::test(start_paused = true)]
    async fn an_instance_that_crashed_gets_no_more_clients() {
        let network = Network::seeded(1);
        let [(_, on_a), (_, on_b), (_, on_c)] = three_instances(&network).await;
        call(&on_a, "PUT", "/greeting", "hello").await;
        assert_eq!(call(&on_c, "GET", "/", "").await, "http://10.0.0.1:80/greeting");

        network.crash("a");
        sleep(Duration::from_secs(2)).await;
        assert_eq!(call(&on_c, "GET", "/", "").await, "http://10.0.0.2:80/greeting");
        assert_eq!(call(&on_b, "GET", "/greeting", "").await, "hello");
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_partition_all_have_the_latest_greeting() {
        let network = Network::seeded(1);
        let [(_, on_a), (_, on_b), (_, on_c)] = three_instances(&network).await;
        network.partition(["a"]);
        call(&on_a, "PUT", "/greeting", "from a").await;
        sleep(Duration::from_secs(10)).await;
        call(&on_b, "PUT", "/greeting", "from b").await;
        assert_eq!(call(&on_a, "GET", "/greeting", "").await, "from a");

        network.heal();
        sleep(Duration::from_secs(5)).await;
        for routes in [&on_a, &on_b, &on_c] {
            assert_eq!(call(routes, "GET", "/greeting", "").await, "from b");
        }
    }
}
