//! Ada fills her cart on both sides of a partition, and afterwards it has all her items. The nodes run
//! on the test network; in production, only their start differs.
//!
//! `cargo run -p tidings --features store,testing --example shopping_cart`

use std::error::Error;
use std::time::Duration;

use tidings::store::{Change, Store};
use tidings::testing::Network;
use tokio::time::sleep;

const CART: &str = "cart/ada";

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
    let network = Network::seeded(1);
    let start = |name| network.node(name).voter().store().data_dir("data").start();
    let [a, b, _c] = [start("a").await?, start("b").await?, start("c").await?];
    sleep(Duration::from_secs(2)).await; // the nodes meet
    a.strong().init(["a", "b", "c"]).await?;
    a.ring().commit(&a.ring().plan(Change::new()).await?).await?;
    sleep(Duration::from_secs(2)).await; // the layout spreads

    // A shop would rather take an order than wait for a majority.
    let (east, west) = (a.store().sloppy(), b.store().sloppy());
    east.insert(CART, ["bread", "milk"]).await?;

    network.partition(["a"]);
    let written = east.insert(CART, ["tea"]).await?;
    println!("tea is on {} of 3 disks", written.copies.owners);
    west.insert(CART, ["jam"]).await?;
    west.remove(CART, ["milk"]).await?;
    println!("during the partition: {:?} and {:?}", items(&east).await?, items(&west).await?);

    network.heal();
    sleep(Duration::from_secs(60)).await; // the owners find each other, and merge their copies
    let (left, right) = (items(&east).await?, items(&west).await?);
    println!("afterwards: {left:?} and {right:?}");
    assert_eq!(left, ["bread", "jam", "tea"]);
    assert_eq!(left, right);
    Ok(())
}

async fn items(store: &Store) -> Result<Vec<String>, Box<dyn Error>> {
    Ok(store.elements(CART).await?.into_iter().map(String::from_utf8).collect::<Result<_, _>>()?)
}
