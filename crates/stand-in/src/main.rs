//! Plays thousands of signed members on real sockets, so that `bench/scale` can measure one real agent.
//!
//! One protocol core holds all members and their services. Whatever the agent sends to any member
//! goes to this core, and the answer goes back under the name and the keys of that member.
//!
//! | file | what it does |
//! |---|---|
//! | `member` | makes a member, and signs its changes |
//! | `fleet` | passes packets between the agent and the core |
//! | `changes` | carries out the commands of the benchmark |
//! | `sockets` | receives what arrives at the addresses of the members |

mod changes;
mod fleet;
mod member;
mod sockets;

use std::error::Error;
use std::path::PathBuf;

use clap::Parser;
use tidings::trials::Secrets;
use tokio::sync::mpsc;

use crate::fleet::Fleet;
use crate::member::Member;
use crate::sockets::Arrival;

/// Run it in a network namespace of its own. It reads one command from each line of its input, and
/// answers each with a line of counters.
#[derive(Parser)]
struct Options {
    /// The key of the authority that the agent trusts
    #[arg(long)]
    authority: PathBuf,
    /// The keyring of the agent
    #[arg(long)]
    keyring: PathBuf,
    #[arg(long)]
    cluster: String,
    #[arg(long)]
    members: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let Options { authority, keyring, cluster, members: size } = Options::parse();
    let secrets = Secrets::open(&authority, &keyring, &cluster)?;
    let members = (0..size).map(|number| Member::new(&secrets, &cluster, number, size));
    let members = members.collect::<Result<Vec<_>, _>>()?;

    let (arrivals, mut arrived) = mpsc::unbounded_channel();
    sockets::listen(&members, &arrivals).await?;
    let mut fleet = Fleet::new(members, &cluster, secrets.verifier, arrivals)?;
    fleet.offer_services()?;

    loop {
        let arrival = tokio::select! {
            arrival = arrived.recv() => arrival.expect("the fleet has a sender"),
            () = tokio::time::sleep_until(fleet.next_deadline()) => Arrival::Deadline,
        };
        match arrival {
            Arrival::Deadline => fleet.tick(),
            Arrival::Datagram { at, from, mut bytes } => fleet.on_datagram(at, from, &mut bytes),
            Arrival::Connection { at, connection } => fleet.on_connection(at, connection),
            Arrival::Request { at, from, bytes, answer } => {
                fleet.on_request(at, from, &bytes, answer);
            }
            Arrival::Response { at, id, result } => fleet.on_response(at, id, result),
            Arrival::Command(line) => println!("{}", fleet.on_command(&line)?),
            Arrival::End(result) => return Ok(result?),
        }
    }
}
