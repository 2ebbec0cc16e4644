//! A client of the Redis port that shows each reply as one line. The tests with real agents, in
//! `crates/agent/tests/agent/redis/`, use it too.

use std::io::{BufRead, BufReader, Read, Write};

use crate::support::eventually;

pub(crate) struct Client<S>(pub(crate) BufReader<S>);

impl<S: Read + Write> Client<S> {
    pub(crate) fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.get_mut().write_all(bytes.as_ref()).unwrap();
    }

    /// Sends the words of a command as an array.
    pub(crate) fn ask(&mut self, command: &str) -> String {
        let words = command.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len()));
        let words: Vec<String> = words.collect();
        self.send(format!("*{}\r\n{}", words.len(), words.concat()));
        self.reply()
    }

    /// Sends all commands inline at once, and checks how each reply begins.
    #[track_caller]
    pub(crate) fn expect(&mut self, steps: &[(&str, &str)]) {
        self.send(steps.iter().map(|(command, _)| format!("{command}\r\n")).collect::<String>());
        for (command, expected) in steps {
            let reply = self.reply();
            let is_start = expected.starts_with('-') && reply.starts_with(expected);
            assert!(is_start || reply == *expected, "{command}: {reply}, not {expected}");
        }
    }

    /// Each line has a command, ` -> ` and its reply.
    #[track_caller]
    pub(crate) fn check(&mut self, lines: &str) {
        let steps = lines.lines().map(|line| line.trim().split_once(" -> ").unwrap());
        self.expect(&steps.collect::<Vec<_>>());
    }

    /// Runs the commands, which `; ` separates, as a transaction.
    #[track_caller]
    pub(crate) fn exec(&mut self, commands: &str, expected: &str) {
        let queued = commands.split("; ").map(|command| format!("{command} -> +QUEUED\n"));
        self.check(&format!("MULTI -> +OK\n{}EXEC -> {expected}", queued.collect::<String>()));
    }

    pub(crate) fn wait_for(&mut self, command: &str, expected: &str) {
        eventually(command, || (self.ask(command) == expected).then_some(()));
    }

    /// A string loses its header, and an array, set or map is in brackets.
    pub(crate) fn reply(&mut self) -> String {
        let mut line = String::new();
        assert!(self.0.read_line(&mut line).unwrap() > 0, "the connection has ended");
        let line = line.trim_end();
        match (&line[..1], line[1..].parse::<usize>()) {
            ("$" | "=", Ok(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes).unwrap();
                String::from_utf8_lossy(&bytes[..length]).into_owned()
            }
            (kind @ ("*" | "~" | "%" | ">"), Ok(count)) => {
                let count = if kind == "%" { 2 * count } else { count };
                format!(
                    "{kind}[{}]",
                    (0..count).map(|_| self.reply()).collect::<Vec<_>>().join(" ")
                )
            }
            _ => line.to_owned(),
        }
    }

    /// Whether the agent ends the connection without another byte.
    pub(crate) fn has_ended(&mut self) -> bool {
        match self.0.read(&mut [0]) {
            Ok(bytes) => bytes == 0,
            Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
        }
    }
}
