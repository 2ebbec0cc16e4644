//! The signals that `tidings lock` passes on to its command.

use std::task::Poll;

use nix::sys::signal::Signal::{
    self, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGWINCH,
};
use tokio::signal::unix::{self, SignalKind};

/// Who has got the SIGINT that has ended the command, or the wait for the lock.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Interruption {
    OfThisProcess,
    /// The command had the terminal, so the script that has called this process did not see it.
    OfCommandAlone,
}

pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub(super) fn listen() -> Result<Signals, String> {
        let mut signals = Signals(Vec::new());
        // Under `nohup`, a handler would keep the command from inheriting that SIGHUP is ignored.
        let hangup = (!is_ignored(SIGHUP)).then_some(SIGHUP);
        for signal in
            [SIGINT, SIGTERM, SIGQUIT, SIGUSR1, SIGUSR2, SIGWINCH].into_iter().chain(hangup)
        {
            let stream = catch(signal).map_err(|error| format!("{signal}: {error}"))?;
            signals.0.push((signal, stream));
        }
        Ok(signals)
    }

    pub(super) async fn next(&mut self) -> Signal {
        std::future::poll_fn(|context| {
            let mut streams = self.0.iter_mut();
            let arrived = streams.find_map(|it| it.1.poll_recv(context).is_ready().then_some(it.0));
            arrived.map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// The next signal that ends a program without a handler.
    pub(super) async fn next_ending(&mut self) -> Signal {
        loop {
            match self.next().await {
                SIGWINCH => {}
                signal => return signal,
            }
        }
    }
}

/// The handler stays when the stream is dropped.
pub(super) fn catch(signal: Signal) -> std::io::Result<unix::Signal> {
    unix::signal(SignalKind::from_raw(signal as i32))
}

/// Only Linux reports this without unsafe code.
fn is_ignored(signal: Signal) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|hex| u128::from_str_radix(hex.trim(), 16).ok());
    mask.is_some_and(|mask| mask >> (signal as i32 - 1) & 1 == 1)
}
