//! Fuzzes the readers of durations, of the protocol's settings and of tokens: values survive being
//! shown, and only the tokens of a file are accepted.
#![no_main]

use std::time::Duration;

use tidings_proto::Config;
use tidings_server::config::tokens::{Token, Tokens};
use tidings_settings::{SETTINGS, duration};

libfuzzer_sys::fuzz_target!(|text: &str| {
    tokens(text);
    let span = duration::parse(text);
    let is_exact = span.is_none_or(|span| span <= EXACT_MAX);
    if let Some(span) = span.filter(|_| is_exact) {
        assert_eq!(duration::parse(&duration::show(span)), Some(span));
    }
    for setting in SETTINGS {
        let (mut config, mut again) = (Config::lan(), Config::lan());
        if (setting.read)(&mut config, text).is_none() {
            continue;
        }
        let _ = config.check();
        if is_exact {
            let shown = (setting.show)(&config);
            assert_eq!((setting.read)(&mut again, &shown), Some(()), "{}", setting.name);
            assert_eq!((setting.show)(&again), shown, "{}", setting.name);
        }
    }
});

/// A word opens the ports exactly if it is the second of a line that gives access.
fn tokens(text: &str) {
    let Ok(tokens) = Tokens::parse(text) else { return };
    let gives_nothing = |line: &str| {
        let line = line.trim_start().to_ascii_lowercase();
        ["#", "default", "dns"].iter().any(|start| line.starts_with(start))
    };
    let lines = text.lines().filter(|line| !gives_nothing(line));
    let listed: Vec<&str> = lines.filter_map(|line| line.split_whitespace().nth(1)).collect();
    assert!(listed.iter().all(|token| token.len() >= 12));
    for word in text.split_whitespace().chain([""]) {
        assert_eq!(tokens.access_of(Token::of(word.as_bytes())).is_some(), listed.contains(&word));
    }
}

/// Durations are read as floating-point numbers, so much longer ones lose nanoseconds.
const EXACT_MAX: Duration = Duration::from_secs(7 * 86_400);
