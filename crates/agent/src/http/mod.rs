//! The HTTP interface: merges the routes of its folders, and serves them.

mod consul;
mod kv;
mod native;
mod server;
mod ui;

use std::io;
use std::sync::Arc;

use axum::{Router, middleware};
use tokio::net::TcpListener;

use self::server::serve::serve;
use self::server::{budget, error, guard};

pub(crate) use native::ready;
pub(crate) use server::guard::Guard;
pub(crate) use server::reload::ReloadRequest;
pub(crate) use server::serve::listen;
pub(crate) use server::{AgentInfo, App};

/// Serves HTTP until the process ends, on a separate thread, so clients cannot delay gossip.
/// `files_max` is the limit of open files.
pub(crate) fn start(
    listener: std::net::TcpListener,
    app: Arc<App>,
    files_max: usize,
) -> io::Result<()> {
    // Before the first client, so that no client starts from an earlier point.
    let changes = app.node.watch();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listener = {
        let _inside = runtime.enter();
        TcpListener::from_std(listener)?
    };
    let answer = async move {
        tokio::spawn(native::follow(Arc::clone(&app), changes));
        if let Some(questions) = app.node.questions() {
            tokio::spawn(native::answer(Arc::clone(&app.registrar), questions));
        }
        // A task like the connections, so the runtime treats them equally.
        let _ = tokio::spawn(serve(listener, router(app), files_max)).await;
    };
    let thread = std::thread::Builder::new().name("http".to_owned());
    thread.spawn(move || runtime.block_on(answer))?;
    Ok(())
}

/// All paths with their handlers.
fn router(app: Arc<App>) -> Router {
    Router::new()
        .merge(ui::routes())
        .merge(consul::routes())
        .merge(native::routes())
        .fallback(consul::no_endpoint)
        .layer(middleware::from_fn_with_state(budget::Budget::new(), budget::limit))
        .layer(middleware::from_fn(error::plain_refusals))
        .layer(middleware::from_fn_with_state(Arc::clone(&app), guard::guard))
        .with_state(app)
}
