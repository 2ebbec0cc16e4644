//! `tidings join`: succeeds after one complete sync with any of the addresses.

use super::{block_on, print_line};
use crate::client::{Client, segment};
use crate::{Failure, args, config};

pub(crate) fn run(agent: &Client, flags: &args::Join) -> Result<(), Failure> {
    for addr in &flags.addrs {
        if config::contact(addr).is_none() {
            let text = format!("address {addr:?}: expected HOST:PORT such as 10.0.0.7:7946");
            return Err(Failure::Misuse(text));
        }
    }
    let (mut joined, mut failed) = (Vec::new(), Vec::new());
    for addr in &flags.addrs {
        match block_on(agent.put(&format!("/v1/agent/join/{}", segment(addr)), "")) {
            Ok(_) => joined.push(addr.as_str()),
            Err(Failure::Failed(text)) => failed.push(text),
            Err(other) => return Err(other),
        }
    }
    if joined.is_empty() {
        return Err(Failure::Failed(failed.join("\n")));
    }
    failed.iter().for_each(|text| crate::print_error(text));
    print_line(&format!("joined through {}", joined.join(", ")))
}
