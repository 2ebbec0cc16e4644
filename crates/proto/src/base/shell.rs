//! Writes the name of a member into a command that an operator may copy.

/// The name as one word of a shell. Advice has its commands in backticks, so a name that would
/// break those or the quotes, or that looks like a flag, becomes `NAME`.
pub fn word(name: &str) -> String {
    if name.starts_with('-') || name.contains(|c: char| c.is_control() || "`'\\".contains(c)) {
        "NAME".to_owned()
    } else if name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        name.to_owned()
    } else {
        format!("'{name}'")
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_name_never_becomes_a_command_or_a_flag() {
        let words = ["web-1.eu", "a $(b)", "a`b`", "a'b", "--force"].map(super::word);
        assert_eq!(words, ["web-1.eu", "'a $(b)'", "NAME", "NAME", "NAME"]);
    }
}
