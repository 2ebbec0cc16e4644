//! The HTTP interface of the agent: merges the routes of its folders, and serves them.
//!
//! [`App::new`], [`start_tasks`] and [`router`] give a [`Pipeline`], which answers requests
//! without a socket. [`start`] serves one on a port, and `tests/routes/` asks one in virtual time.
//!
//! A part uses only those in the rows below it.
//!
//! | Part | Job |
//! |---|---|
//! | `consul`, `native`, `ui` | The API of Consul; `/v1/tidings/` and metrics; the dashboard. |
//! | `kv` | Keys, for both APIs. |
//! | `server` | What routes share: state, errors, the guard, blocking reads, limits and threads. |

mod consul;
mod kv;
mod native;
mod server;
mod ui;

use std::io;
use std::sync::Arc;

use axum::http::Method;
use tidings::errors::Stopped;
use tidings_server::handlers::Read;
use tidings_server::tls::Listeners;
use tokio::sync::mpsc;

use self::server::request::serve::serve;
use self::server::request::traffic::RouteTraffic;
use self::server::work::{NO_ADDRESS, Workers};
use self::server::{Claim, Routes};

pub use consul::acl_trials; // for its fuzz target
pub use consul::bodies; // for its fuzz target
pub use consul::catalog_trials; // for its fuzz target
pub use consul::filter; // for its fuzz target
pub use consul::sites::trial as site_trial; // for its fuzz target
pub use native::trials as native_trials; // for its fuzz target
pub use server::App;
pub use server::message::query::{Query, cleaned}; // for their fuzz target
pub use server::reload::ReloadRequest;
pub use server::request::guard::Guard;
pub use server::request::guard::trials as guard_trials; // for its fuzz target
pub use server::request::pipeline::Pipeline;
pub use server::request::routes::{Need, RouteTerms}; // for the manual
pub use server::request::serve::listen;

/// Serves HTTP until the process ends, on a separate thread, so clients cannot delay gossip.
/// `files_max` is how many files its connections may take.
pub fn start(
    listeners: Listeners,
    app: Arc<App>,
    files_max: usize,
    watches: mpsc::Receiver<Read>,
) -> io::Result<()> {
    let begin_sites = serve_sites_apart(&app)?;
    let tasks = start_tasks(Arc::clone(&app));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let listeners = listeners.moved_to(runtime.handle())?;
    let workers = Workers::for_all_cores();
    app.registrar.expect_reports_on(runtime.handle().clone());

    let answer = async move {
        if tasks.await.is_err() {
            return; // the node has stopped, and the agent ends with it
        }
        let pipeline = router(Arc::clone(&app));
        begin_sites.notify_one();
        server::work::detach(workers.serve(NO_ADDRESS, consul::watches::answer(app, watches)));
        // A task like the connections, so the runtime treats them equally.
        let _ = tokio::spawn(serve(listeners, pipeline, workers, files_max)).await;
    };
    let thread = std::thread::Builder::new().name("http".to_owned());
    thread.spawn(move || runtime.block_on(answer))?;
    Ok(())
}

/// Starts what runs beside the routes, on the runtime that awaits this. The routes need it first.
pub fn start_tasks(app: Arc<App>) -> impl Future<Output = Result<(), Stopped>> {
    // Before the first client, so that no client starts from an earlier point. No watcher sees
    // the keys of services, and each change of health in the cluster would wake this thread.
    let changes = app.node.watch_without_services();
    async move {
        app.keys.start().await?;
        let shared = Arc::clone(&app);
        server::work::detach(async move { shared.keys.follow().await });
        let shared = Arc::clone(&app);
        server::work::detach(async move { shared.samples.take(&shared.node).await });
        server::work::detach(consul::early::release_at_join(Arc::clone(&app)));
        server::work::detach(consul::administrators::serve(Arc::clone(&app)));
        app.monitor.start();
        let (agent, rollouts) = (Arc::clone(&app.agent), Arc::clone(&app.rollouts));
        server::work::detach(tidings_server::rollouts::follow_all(agent, rollouts));
        server::work::detach(native::follow(Arc::clone(&app), changes));
        if let Some(inquiries) = app.node.sites().inquiries() {
            server::work::detach(consul::sites::serve(Arc::clone(&app), inquiries));
        }
        Ok(())
    }
}

/// All routes, behind the guard and the limits.
pub fn router(app: Arc<App>) -> Pipeline {
    let routes = routes();
    let traffic = RouteTraffic::new(&app.traffic.http, routes.declared());
    Pipeline::new(app, routes, consul::check_parameters, kv::consul::quick_read)
        .counted_in(traffic)
        .with_detour(consul::sites::leads_abroad, consul::sites::routes())
}

/// The method and the path of every route, for the test that walks them.
pub fn declared_routes() -> Vec<(Method, String)> {
    routes().declared()
}

/// Every route with its terms, for the test that writes the manual's page.
pub fn route_terms() -> Vec<RouteTerms> {
    routes().listed()
}

/// A gateway answers other sites on a further thread, so that they cannot delay its own clients. It
/// begins when it is notified that the routes are ready.
fn serve_sites_apart(app: &Arc<App>) -> io::Result<Arc<tokio::sync::Notify>> {
    let begin = Arc::new(tokio::sync::Notify::new());
    let Some(inquiries) = app.node.sites().inquiries() else { return Ok(begin) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (app, ready) = (Arc::clone(app), Arc::clone(&begin));
    std::thread::Builder::new().name("sites".to_owned()).spawn(move || {
        runtime.block_on(ready.notified());
        let workers = Workers::for_all_cores();
        runtime.block_on(workers.serve(NO_ADDRESS, consul::sites::serve(app, inquiries)));
    })?;
    Ok(begin)
}

/// All paths with their handlers.
fn routes() -> Routes {
    Routes::new()
        .merge(ui::routes())
        .merge(consul::routes())
        .merge(consul::own_acl_routes())
        .merge(native::routes())
        .or_else(Claim::Local, consul::no_endpoint)
}
