//! Sends commands to the Redis ports of agents that run in memory and in virtual time.

mod abandoned;
mod bulk;
mod client;
mod flush;
mod keys;
mod large;
mod mixtures;
mod order;
mod outages;
mod pipelines;
mod pubsub;
mod reach;
mod scripts;
mod slow_links;
mod sorted;
mod support;
mod traffic;
mod transactions;
mod turns;
mod users;
