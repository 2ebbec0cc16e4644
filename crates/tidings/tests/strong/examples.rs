//! Runs the examples, which check themselves.
#![allow(dead_code)] // each example has a `main` of its own

#[path = "../../examples/leader_election.rs"]
mod leader_election;
#[path = "../../examples/lock.rs"]
mod lock;
#[path = "../../examples/shopping_cart.rs"]
mod shopping_cart;
#[path = "../../examples/tower_balance.rs"]
mod tower_balance;
#[path = "../../examples/transfer.rs"]
mod transfer;

#[tokio::test(start_paused = true)]
async fn the_examples_run() {
    super::within(60, lock::run()).await.unwrap();
    super::within(60, leader_election::run()).await.unwrap();
    super::within(60, transfer::run()).await.unwrap();
    super::within(60, tower_balance::run()).await.unwrap();
    super::within(180, shopping_cart::run()).await.unwrap();
}
