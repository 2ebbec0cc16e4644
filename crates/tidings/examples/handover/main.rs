//! One of three workers that share sixteen shards, each with one owner at a time. Run `handover 1`,
//! `handover 2` and `handover 3`, and then stop and start any of them. Shards are served once two run.
//!
//! The workers keep their data directories in `tidings-handover`, in the folder for temporary files.
//! `README.md` says how to use this example in your program, and what it guarantees.

mod rules;
mod watchdog;
mod worker;

use std::env;
use std::error::Error;
use std::time::Duration;

use tidings::{Config, Node};

use self::worker::Shards;

const SHARDS: usize = 16;

struct Printer;

impl Shards for Printer {
    type Loaded = ();

    fn count(&self) -> usize {
        SHARDS
    }

    async fn load(&self, _shard: usize) {
        tokio::time::sleep(Duration::from_secs(1)).await; // stands for a download
    }

    async fn serve(&self, shard: usize, (): ()) {
        println!("serves shard {shard}");
    }

    async fn stop(&self, shard: usize) {
        println!("has stopped shard {shard}");
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let number: u16 = env::args().nth(1).ok_or("expected the number of this worker")?.parse()?;
    let name = format!("worker-{number}");
    let node = worker::configure(Node::builder(&name), Config::local())
        .own_thread()
        .data_dir(env::temp_dir().join("tidings-handover").join(&name))
        .bind(format!("127.0.0.1:{}", 7030 + number))
        .join(["127.0.0.1:7031", "127.0.0.1:7032", "127.0.0.1:7033"])
        .start()
        .await?;
    node.joined().await?;

    // The example `worker` shows how to wait for SIGTERM too.
    let shutdown = async { tokio::signal::ctrl_c().await.expect("signals can be caught") };
    worker::hold_shards(&node, &Printer, shutdown).await?;

    let keys = node.member_keys().snapshot();
    let owners =
        (0..SHARDS).map(|shard| worker::owner(&keys, shard).map_or("none", |owner| &owner.name));
    println!("the owners are now {:?}", Vec::from_iter(owners));

    node.leave().await?;
    node.stop().await;
    Ok(())
}
