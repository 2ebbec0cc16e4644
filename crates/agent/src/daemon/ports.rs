//! Opens the ports for clients before the node starts, and serves them once it has.

use std::net::SocketAddr;
use std::sync::Arc;

use tidings_dns::Dns;
use tidings_http::App;
use tidings_server::agent::AgentInfo;
use tidings_server::config::{Loaded, Settings};
use tidings_server::failure::{Failure, bind_reason};
use tidings_server::handlers::Read;
use tidings_server::os;
use tidings_server::tls::{Endpoint, Listeners, Tls};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::open_files::Shares;

pub(super) struct Ports {
    pub(super) endpoint: Endpoint,
    pub(super) shares: Shares,
    http: Listeners,
    dns: Option<Dns>,
    redis: Listeners,
    pub(super) gate: tidings_redis::Gate,
}

impl Ports {
    pub(super) fn open(loaded: &Loaded, tls: &Tls) -> Result<Ports, Failure> {
        let settings = &loaded.settings;
        let shares = Shares::of(os::raise_file_limit(), settings.store).within_memory();
        let gate = tidings_redis::Gate::new(tidings_redis::Logins::load(loaded, settings)?);
        let http = Listeners {
            plain: listen("http", settings.http, "Consul")?,
            secure: listen("https", settings.https, "Consul")?,
            tls: tls.clone(),
        };
        Ok(Ports {
            endpoint: http.endpoint().expect("the settings have http or https"),
            shares,
            http,
            dns: Dns::bind(loaded)?,
            redis: Listeners {
                plain: listen("redis", settings.redis, "Redis")?,
                secure: listen("redis_tls", settings.redis_tls, "Redis")?,
                tls: tls.clone(),
            },
            gate,
        })
    }

    pub(super) fn about(&self, settings: &Settings) -> AgentInfo {
        let dns = self.dns.as_ref().map(Dns::addr);
        let mut about = AgentInfo::new(settings, self.http.plain_addr(), dns);
        about.https = self.http.secure_addr();
        about
    }

    /// Logs the start of the agent when all ports answer.
    pub(super) async fn serve(
        self,
        app: &Arc<App>,
        settings: &Settings,
        watches: mpsc::Receiver<Read>,
    ) -> Result<(), Failure> {
        let (agent, node) = (&app.agent, &app.node);
        let http = self.http.plain_addr().map_or_else(|| "off".to_owned(), |it| it.to_string());
        let https = self.http.secure_addr().map(tracing::field::display);
        tidings_http::start(self.http, Arc::clone(app), self.shares.http, watches)
            .map_err(|error| Failure::Failed(format!("http {}: {error}", self.endpoint.addr)))?;
        if let Some(dns) = self.dns {
            tracing::info!(dns = %dns.addr(), "answering DNS queries");
            let queries = Arc::clone(&agent.queries);
            let site = agent.foreign_site.subscribe();
            dns.start(
                node.clone(),
                agent.acl.clone(),
                queries,
                site,
                &agent.traffic.dns,
                self.shares.dns,
            )
            .map_err(|error| Failure::Failed(format!("dns: {error}")))?;
        }

        if let Some(acl) = agent.acl.as_ref().filter(|acl| acl.follows()) {
            self.gate.follow(acl.in_force());
        }
        let setup = tidings_redis::Setup {
            gate: self.gate,
            audit: agent.audit.clone(),
            traffic: agent.traffic.redis.clone(),
            mode: settings.redis_mode,
            files_max: self.shares.redis,
        };
        let started = tidings_redis::start(self.redis, node.clone(), setup).await;
        started.map_err(|error| Failure::Failed(format!("redis: {error}")))?;

        let (id, gossip) = (node.id(), node.addr());
        tracing::info!(%id, %gossip, %http, https, "agent {} started", node.name());
        Ok(())
    }
}

/// `other` is the program that has the same default port.
fn listen(
    key: &str,
    addr: Option<SocketAddr>,
    other: &str,
) -> Result<Option<TcpListener>, Failure> {
    let Some(addr) = addr else { return Ok(None) };
    tidings_http::listen(addr).map(Some).map_err(|error| {
        let flag = format!("--{}", key.replace('_', "-"));
        Failure::Failed(format!("{key} {addr}: {}", bind_reason(&error, other, &flag)))
    })
}
