//! Turns the settings of an agent into those of its node.

use tidings::Builder;

use super::Loaded;
use super::access::{DefaultPolicy, Recheck};
use super::stance::Stance;
use crate::last_run::LastRun;

impl Loaded {
    /// Applies all settings but the name, which a builder has already.
    pub fn configure(&self, builder: Builder) -> Builder {
        let settings = &self.settings;
        let mut builder = builder
            .release_tag(env!("CARGO_PKG_VERSION").to_owned())
            .keep_restored_health()
            .bind(settings.bind.to_string())
            .config(settings.gossip.clone())
            .cluster(settings.gossip.cluster.clone())
            .allow_networks(&settings.gossip_allow)
            .join(settings.join.clone());
        if let Some(addr) = settings.advertised() {
            builder = builder.advertise(addr);
        }
        if let Some(dir) = &settings.data_dir {
            builder = builder.data_dir(dir.clone());
        }
        if LastRun::read(settings.data_dir.as_deref()).is_some_and(LastRun::was_stopped) {
            builder = builder.after_planned_stop();
        }
        if let Some(file) = &settings.keyring {
            builder = builder.keyring(file.clone());
        }
        if settings.plaintext {
            builder = builder.plaintext();
        }
        if settings.acl_default_policy == Some(DefaultPolicy::Deny) {
            builder = builder.needs_keys_for_members();
        }
        if let Some(signing) = settings.signatures.signing() {
            builder = builder.signatures(signing);
        } else if self.is_default("signatures") {
            builder = builder.refuse_forgotten_signatures();
        }
        if let Some(stance) = Stance::of(settings) {
            builder = builder.acl_tag(stance.to_string());
        }
        if settings.voter {
            builder = builder
                .voter()
                .replace_failed_voter_after(settings.replace_failed_voter_after)
                .replace_left_voter_after(settings.replace_left_voter_after);
        }
        for prefix in &settings.strong {
            builder = builder.strong(prefix.as_str());
        }
        match settings.acl_recheck {
            Recheck::Off => {}
            Recheck::Send => builder = builder.send_tokens(),
            Recheck::Require => builder = builder.require_tokens(),
        }
        if settings.store {
            builder = builder.store().store_weight(settings.store_weight);
            if settings.store_assume_restored {
                builder = builder.store_assume_restored();
            }
        }
        builder = builder.site(&settings.datacenter);
        builder = settings.sites.gateway().into_iter().fold(builder, Builder::gateway);
        for (key, value) in &settings.tags {
            builder = builder.tag(key.clone(), value.clone());
        }
        for (name, policy) in &settings.keyspaces {
            builder = builder.keyspace(name, *policy);
        }
        builder
    }
}
