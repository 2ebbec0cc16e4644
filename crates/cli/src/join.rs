//! `tidings join`: succeeds after one complete sync with any of the addresses.

use hyper::Method;
use tidings_server::config;
use tidings_server::failure::{Failure, print_error};

use super::client::{Client, segment};
use super::output::print_line;
use super::running::block_on;

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Addresses of nodes, HOST:PORT [default port: 7946].
    #[arg(required = true, value_name = "ADDR")]
    addrs: Vec<String>,
    /// On a gateway: join the gateways of other sites, and not their clusters [default port: 7947].
    #[arg(long)]
    wan: bool,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    for addr in flags.addrs.iter().map(|addr| addr.trim()) {
        if config::contact(addr).is_none() {
            let text = format!("address {addr:?}: expected HOST:PORT such as 10.0.0.7:7946");
            return Err(Failure::Misuse(text));
        }
    }
    let wan = if flags.wan { "?wan=1" } else { "" };
    let (mut host, mut joined, mut failed) = (String::new(), Vec::new(), Vec::new());
    for addr in flags.addrs.iter().map(|addr| addr.trim()) {
        let path = format!("/v1/agent/join/{}{wan}", segment(addr));
        match block_on(agent.change_host(Method::PUT, &path, "")) {
            Ok((name, _)) => {
                host = name;
                joined.push(addr);
            }
            Err(Failure::Failed(text) | Failure::Refused(_, text)) => failed.push(text),
            Err(other) => return Err(other),
        }
    }
    if joined.is_empty() {
        return Err(Failure::Failed(failed.join("\n")));
    }
    failed.iter().for_each(|text| print_error(text));
    print_line(&format!("{host} has joined through {}", joined.join(", ")))
}
