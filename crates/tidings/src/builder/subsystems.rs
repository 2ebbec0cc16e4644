//! The list of subsystems: the order in which they attach to the loop, and in which they start.

use super::Builder;
#[cfg(feature = "consensus")]
use crate::consensus;
use crate::driver::{Handle, Launch};
use crate::errors::StartError;
use crate::kv::Hooks;
use crate::node::events::EmitPlaces;
#[cfg(feature = "store")]
use crate::relay;
use crate::services::{Publisher, witnesses};
#[cfg(feature = "sites")]
use crate::sites;
#[cfg(feature = "store")]
use crate::store;
use crate::{acl, queries, questions, session};

impl Builder {
    /// Runs before the core gets its first input. `seed` is that of the core.
    #[cfg_attr(not(feature = "consensus"), allow(unused_variables))]
    pub(super) fn attach_subsystems(&self, launch: &mut Launch, seed: &[u8; 32]) -> Publisher {
        launch.keep(self.hooks());
        let publisher = Publisher::attach(launch);
        acl::attach(launch);
        questions::attach(launch);
        session::attach(launch);
        launch.keep(EmitPlaces::default());
        launch.keep(queries::State::default());
        #[cfg(feature = "consensus")]
        consensus::attach(launch, seed);
        #[cfg(feature = "sites")]
        sites::attach(
            launch,
            &publisher.catalog,
            self.sites.name.as_deref(),
            self.sites.gateway.as_ref(),
        );
        #[cfg(feature = "store")]
        store::attach(launch, seed);
        #[cfg(feature = "store")]
        relay::attach(launch);
        publisher
    }

    /// Runs once the loop does. The node then serves the protocols that the subsystems return.
    #[cfg_attr(not(feature = "consensus"), allow(unused_variables))]
    pub(super) async fn start_subsystems(
        &self,
        node: &Handle,
        known: Option<Vec<u8>>,
    ) -> Result<(), StartError> {
        acl::start(node);
        let dir = self.data_dir.as_deref();
        #[cfg(feature = "store")]
        let rings = Some(store::Attached::of(node.shared()).clone() as _);
        #[cfg(all(feature = "consensus", not(feature = "store")))]
        let rings = None;
        let protocols = [
            Some(node.shared().state::<queries::State>().served()),
            #[cfg(feature = "consensus")]
            Some(self.consensus.start(node, &self.config, dir, known, rings).await?),
            #[cfg(feature = "store")]
            self.store.start(node, dir).await?,
            #[cfg(feature = "store")]
            Some(relay::Attached::served(node.shared())),
            #[cfg(feature = "sites")]
            self.sites.in_pool.clone().or_else(|| sites::State::of(node.shared()).served_at_home()),
        ];
        node.shared().streams.start(protocols.into_iter().flatten());

        #[cfg(feature = "consensus")]
        let leader = Some(consensus::leader_check(node));
        #[cfg(not(feature = "consensus"))]
        let leader = None;
        witnesses::start(node, leader);
        Ok(())
    }

    fn hooks(&self) -> Hooks {
        let rules = self.merges.iter().map(|(name, (rule, _))| (name.clone(), rule.clone()));
        Hooks::new(rules.collect())
    }
}
