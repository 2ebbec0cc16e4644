//! Recognises the errors that come from a shortage at this agent, and not from the server.

use std::error::Error;
use std::{fmt, io};

use rustix::io::Errno;

/// This process lacks something that a connection needs.
#[derive(Debug)]
pub(crate) struct Shortage(pub(super) String);

impl Shortage {
    pub(crate) fn is_cause_of(error: &io::Error) -> bool {
        let lacks = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::NOBUFS];
        Errno::from_io_error(error).is_some_and(|errno| lacks.contains(&errno))
            || error.get_ref().is_some_and(|inner| inner.is::<Shortage>())
    }

    /// The same error in other words.
    pub(super) fn reworded(error: &io::Error, text: String) -> io::Error {
        match Shortage::is_cause_of(error) {
            true => io::Error::other(Shortage(text)),
            false => io::Error::new(error.kind(), text),
        }
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for Shortage {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_stays_one_in_other_words() {
        for (errno, expected) in [(Errno::MFILE, true), (Errno::CONNREFUSED, false)] {
            let error = Shortage::reworded(&errno.into(), "once".to_owned());
            let error = Shortage::reworded(&error, "twice".to_owned());
            assert_eq!((Shortage::is_cause_of(&error), &*error.to_string()), (expected, "twice"));
        }
    }
}
