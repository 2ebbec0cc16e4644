//! Finds the file of a program in the settings, and the mistakes that keep a script from starting.

use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::{Origin, refuse};

pub(super) const RUN_EXPECTED: &str =
    "the program and each argument as a string of its own, such as [\"df\", \"-h\"]; no shell runs";
/// Linux reads this much of a script to find its interpreter.
const HEAD_BYTES: u64 = 256;

/// Warns of a program that cannot run. This is no error, because it may still be installed.
pub(super) fn doubt(name: &str, key: &str, origin: &Origin) -> Option<String> {
    if find(name).is_some() {
        return script_fault(name).map(|it| format!("{origin}: {key} = {name:?}: {it}"));
    }
    let expected = match name.contains(char::is_whitespace) {
        true => RUN_EXPECTED,
        false if name.starts_with(['~', '$']) => "the full path, because no shell expands it",
        false => "the path of an executable file, or the name of one in PATH",
    };
    Some(refuse(origin, key, name, expected).to_string())
}

/// The executable file that this path or name stands for.
fn find(program: &str) -> Option<PathBuf> {
    if program.contains('/') {
        return Some(PathBuf::from(program)).filter(|path| is_executable(path));
    }
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    std::env::split_paths(&folders).map(|it| it.join(program)).find(|path| is_executable(path))
}

/// Why a script cannot start, with the remedy. The system's own errors for these cases mislead.
pub(crate) fn script_fault(program: &str) -> Option<String> {
    let mut head = Vec::new();
    // A program can be executable without being readable.
    File::open(find(program)?).ok()?.take(HEAD_BYTES).read_to_end(&mut head).ok()?;
    fault_in(&head)
}

fn fault_in(head: &[u8]) -> Option<String> {
    let line = head.split(|&byte| byte == b'\n').next().unwrap_or_default();
    let fault = match line.strip_prefix(b"#!") {
        None if head.starts_with(b"\xef\xbb\xbf#!") => {
            "the script begins with a byte order mark: save it as UTF-8 without one"
        }
        None if head.contains(&0) => return None, // machine code
        None => "the script does not begin with #!: add a first line such as #!/bin/sh",
        Some(rest) if rest.ends_with(b"\r") => {
            "the script has CRLF line ends: convert them to LF, for example with dos2unix"
        }
        Some(rest) => {
            let word = rest.trim_ascii().split(u8::is_ascii_whitespace).next().unwrap_or_default();
            let interpreter = Path::new(OsStr::from_bytes(word));
            return (!is_executable(interpreter)).then(|| {
                format!("the script's interpreter {interpreter:?} is missing: correct its #! line")
            });
        }
    };
    Some(fault.to_owned())
}

fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_script_that_cannot_start_has_a_fault() {
        for good in ["#!/bin/sh", "#! /bin/sh -e\necho '\r'\r\n", "\x7fELF\x02\0"] {
            assert_eq!(fault_in(good.as_bytes()), None, "{good:?}");
        }
        for (bad, fault) in [
            ("#!/usr/bin/env sh\r\n", "CRLF"),
            ("\u{feff}#!/bin/sh\n", "byte order mark"),
            ("\n#!/bin/sh\n", "does not begin with #!"),
            ("", "does not begin with #!"),
            ("#!/no/shell -e\n", "\"/no/shell\" is missing"),
            ("#!\n", "\"\" is missing"),
        ] {
            assert!(fault_in(bad.as_bytes()).is_some_and(|it| it.contains(fault)), "{bad:?}");
        }
    }
}
