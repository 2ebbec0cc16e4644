//! Keeps a message on one line. Names and keys come from users and peers, and must not forge a line
//! of a log or control a terminal.

use std::fmt::Display;

/// The message with its control characters escaped.
pub fn one_line(message: impl Display) -> String {
    let mut line = String::new();
    for c in message.to_string().chars() {
        // Unicode's line separators, and the marks that reverse the direction of text.
        let rearranges = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match c.is_control() || rearranges {
            true => line.extend(c.escape_default()),
            false => line.push(c),
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use crate::io::{Alarm, CommandError};

    #[test]
    fn text_of_users_and_peers_stays_on_one_line() {
        let text = "é\r\nWARN\x1b[2J\u{2028}";
        let (keyspace, key) = (|| text.into(), || text.as_bytes().into());
        let messages = [
            Alarm::Flapping { name: text.into() }.to_string(),
            Alarm::BitRot { keyspace: keyspace(), key: key() }.to_string(),
            Alarm::MergeHook { keyspace: keyspace(), key: key(), reason: text.into() }.to_string(),
            CommandError::NoReceipt { value: text.into() }.to_string(),
        ];
        for message in messages {
            assert!(message.contains(r"é\r\nWARN\u{1b}[2J\u{2028}"), "{message}");
            assert!(!message.contains(char::is_control), "{message}");
        }
    }
}
