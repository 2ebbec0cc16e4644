//! The methods of the builder for sites, and the start of a gateway's second node.

use tidings_proto::Config;

use super::Builder;
use super::attempt::Attempt;
use crate::errors::StartError;
use crate::node::Node;
use crate::sites::{Gateway, POOL_CLUSTER, POOL_FOLDER, State, is_site_name};
use crate::transport::lasting::{Handler, Protocol};
use crate::transport::secure::keys::KeySource;

#[derive(Clone, Default)]
pub(super) struct Options {
    pub(super) name: Option<String>,
    pub(super) gateway: Option<Gateway>,
    /// Only for the second node of a gateway: what it serves in the pool.
    pub(super) in_pool: Option<(Protocol, Handler)>,
    /// For that node too: the machine that it shares on a test network.
    #[cfg(feature = "testing")]
    pub(super) beside: Option<crate::host::Host>,
}

impl Builder {
    /// The name of this cluster among other [sites](crate::sites): 1 to 64 letters, digits, dashes
    /// and underscores, in any letter case. Only gateways need it.
    pub fn site(mut self, name: impl Into<String>) -> Builder {
        self.sites.name = Some(name.into());
        self
    }

    /// Makes this node a gateway to other [sites](crate::sites); give each site three. The start
    /// fails without [`Builder::site`] and [`Builder::data_dir`].
    pub fn gateway(mut self, gateway: Gateway) -> Builder {
        self.sites.gateway = Some(gateway);
        self
    }

    pub(super) fn check_sites(&self) -> Result<(), StartError> {
        let refuse = |what, value: &str, expected| {
            Err(StartError::Address { what, value: value.to_owned(), expected })
        };
        let (name, is_gateway) = (self.sites.name.as_deref(), self.sites.gateway.is_some());
        if name.map_or(is_gateway, |name| !is_site_name(name)) {
            let expected = "1 to 64 letters, digits, dashes and underscores";
            return refuse("site", name.unwrap_or_default(), expected);
        }
        if is_gateway && self.data_dir.is_none() {
            return refuse("gateway", &self.name, "a data directory (`data_dir`)");
        }
        if self.sites.in_pool.is_none() && self.cluster_name() == POOL_CLUSTER {
            return refuse("cluster", POOL_CLUSTER, "another name than that of the gateways' pool");
        }
        Ok(())
    }

    /// Starts the second node of a gateway, whose first one runs.
    pub(super) async fn start_gateway(
        &self,
        home: &Node,
        attempt: &mut Attempt,
    ) -> Result<(), StartError> {
        let (Some(gateway), Some(site), Some(dir)) =
            (&self.sites.gateway, &self.sites.name, &self.data_dir)
        else {
            return Ok(());
        };
        let state = State::of(home.shared());
        let mut config = Config::wan();
        config.seed_majority = false; // a site must start while all other sites are down
        config.compression = home.shared().compresses;
        let mut builder = Builder::new(format!("{}.{site}", self.name))
            .keep_restored_health() // it has no services
            .config(config)
            .cluster(POOL_CLUSTER)
            .tag("zone", site)
            .data_dir(dir.join(POOL_FOLDER))
            .bind(&gateway.bind)
            .join(&gateway.seeds)
            .allow_networks(&gateway.allowed);
        builder.advertise.clone_from(&gateway.advertise);
        builder.keyring = gateway.keyring.clone().map(KeySource::File);
        builder.plaintext = self.plaintext;
        builder = gateway.signing.iter().cloned().fold(builder, Builder::signatures);
        builder.sites.in_pool = Some(state.served_in_pool());
        #[cfg(feature = "testing")]
        {
            builder.network.clone_from(&self.network);
            builder.sites.beside = Some(home.shared().host.clone());
        }
        let runtime = home.handle.runtime().for_node(&builder.name);
        let pool = runtime.hosted(builder.start_node(&runtime, attempt)).await?;
        if !gateway.seeds.is_empty() {
            // A node that is one of its own seeds starts a cluster if the others are silent.
            let seeds = gateway.seeds.iter().cloned().chain([pool.addr().to_string()]);
            if let Err(error) = pool.set_seed_names(seeds.collect()).await {
                tracing::warn!("sites: this gateway waits until one of its seeds answers: {error}");
            }
        }
        state.open_gateway((&home.handle, pool.handle), gateway, dir).await;
        Ok(())
    }
}
