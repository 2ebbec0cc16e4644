//! What operators do with the commands: ordinary tasks, slips, and the operation of consensus.

mod damage;
mod keys;
mod log;
mod settings;
mod slips;
mod tasks;

use std::path::Path;
use std::process::{Output, Stdio};

use serde_json::Value;

use crate::support::{Agent, eventually, one_line_failure, tidings};

/// Runs commands against one agent, in one folder.
#[derive(Clone, Copy)]
struct Shell<'a> {
    agent: &'a Agent,
    folder: &'a Path,
}

impl Shell<'_> {
    fn run(&self, line: &str) -> Output {
        let mut command = tidings();
        command.current_dir(self.folder).args(["--http-addr", &self.agent.http]);
        command.args(line.split(' ')).stdin(Stdio::null()).output().unwrap()
    }

    /// Repeats a command that an election or a suspected member has interrupted.
    fn settled(&self, line: &str) -> Output {
        let passing = ["no quorum", "outcome unknown", "repeat the command", "does not answer"];
        eventually(line, || {
            let output = self.run(line);
            let error = String::from_utf8_lossy(&output.stderr);
            (!passing.iter().any(|text| error.contains(text))).then_some(output)
        })
    }

    fn ok(&self, line: &str) -> String {
        let output = self.settled(line);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// The standard error of a command that succeeds.
    fn warnings(&self, line: &str) -> String {
        let output = self.settled(line);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stderr).unwrap()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --json"))).unwrap()
    }

    #[track_caller]
    fn refuses(&self, line: &str, code: i32, reason: &str) {
        has(&one_line_failure(&self.settled(line), code), reason);
    }
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing in: {text}");
}
