//! Three nodes each try to move 40 out of an account that has 100. Two succeed, and no money appears
//! or disappears. The nodes run on the test network; in production, only their start differs.
//!
//! `cargo run -p tidings --features consensus,testing --example transfer`

use std::error::Error;
use std::time::Duration;

use tidings::strong::{self, Entry, Strong};
use tidings::testing::Network;

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    run().await
}

pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
    let network = Network::seeded(1);
    let start = |name| network.node(name).voter().data_dir("data").strong("bank/").start();
    let [a, b, c] = [start("a").await?, start("b").await?, start("c").await?].map(|n| n.strong());
    tokio::time::sleep(Duration::from_secs(2)).await; // the nodes meet
    a.init(["a", "b", "c"]).await?;
    a.set("bank/ada", "100").await?;

    let pay = |bank, receipt| transfer(bank, receipt, "bank/ada", "bank/bob", 40);
    let paid = tokio::try_join!(
        biased;
        pay(&a, "bank/receipts/1"),
        pay(&b, "bank/receipts/2"),
        pay(&c, "bank/receipts/3"),
    )?;
    let (ada, bob) = (balance(&c.get("bank/ada").await?)?, balance(&c.get("bank/bob").await?)?);
    println!("paid: {paid:?}; Ada has {ada} and Bob has {bob}");
    assert_eq!((ada, bob), (20, 80));
    Ok(())
}

/// Moves money between two different accounts, unless there is too little. The receipt is a key that
/// names this transfer. It makes the transfer happen only once, however often it is repeated.
async fn transfer(
    bank: &Strong,
    receipt: &str,
    from: &str,
    to: &str,
    amount: u64,
) -> Result<bool, Box<dyn Error>> {
    for _ in 0..100 {
        let read = bank.transaction().get(receipt).get(from).get(to).commit().await?;
        let [done, source, target] = &read.entries[..] else { unreachable!("three were read") };
        if done.is_some() {
            return Ok(true);
        }
        let Some(rest) = balance(source)?.checked_sub(amount) else { return Ok(false) };
        let sum = balance(target)?.checked_add(amount).ok_or("the account would overflow")?;
        let write = bank
            .transaction()
            .expect(receipt, None)
            .expect(from, source.as_ref().map(|entry| entry.index))
            .expect(to, target.as_ref().map(|entry| entry.index))
            .set(from, rest.to_string())
            .set(to, sum.to_string())
            .set(receipt, amount.to_string());
        match write.commit().await {
            Ok(_) => return Ok(true),
            // Another transfer came first, or the answer was lost. The next read shows which.
            Err(strong::Error::Unmet { .. } | strong::Error::OutcomeUnknown { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(format!("{receipt} is not confirmed: repeat the transfer later").into())
}

fn balance(account: &Option<Entry>) -> Result<u64, Box<dyn Error>> {
    account.as_ref().map_or(Ok(0), |entry| Ok(str::from_utf8(&entry.value)?.parse()?))
}
