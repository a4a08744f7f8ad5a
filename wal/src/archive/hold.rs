//! Holds: empty files in a log's archive folder, which keep a state from being pruned for a while.
//!
//! A reader creates a request. The server grants it by renaming it, or refuses it by removing it. This crate only names
//! the files.

const PREFIX: &str = "hold-";

/// A hold, as its file name describes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Hold {
    /// The index of the snapshot from which the state is rebuilt; 0 for the start of the log.
    pub index: u64,
    /// When the server granted it, in Unix milliseconds. `None` for a request.
    pub granted_ms: Option<i64>,
}

impl Hold {
    /// The name of its file.
    pub fn file_name(&self) -> String {
        match self.granted_ms {
            Some(granted_ms) => format!("{PREFIX}{}-{granted_ms}", self.index),
            None => format!("{PREFIX}{}", self.index),
        }
    }

    /// Parses a file name. Returns `None` for other files.
    pub fn of_name(name: &str) -> Option<Hold> {
        let mut numbers = name.strip_prefix(PREFIX)?.splitn(2, '-');
        let found = Hold {
            index: numbers.next()?.parse().ok()?,
            granted_ms: numbers.next().map(str::parse).transpose().ok()?,
        };
        (found.file_name() == name).then_some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_name_is_a_hold() {
        for (name, granted_ms) in [("hold-7", None), ("hold-7-1200", Some(1200))] {
            let index = 7;
            assert_eq!(Hold::of_name(name), Some(Hold { index, granted_ms }));
        }
        for other in ["hold-", "hold-07", "hold-7-", "hold-7-1-2", "hold-7.tmp"] {
            assert_eq!(Hold::of_name(other), None, "{other}");
        }
    }
}
