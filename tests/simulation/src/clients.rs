//! What all simulated clients share: a connection to a node, and its replies.

mod console;
mod replies;
mod words;

pub(crate) use console::Console;
pub(crate) use replies::{Failure, Reply};
pub(crate) use words::{arguments_in, unquoted, words_of};

/// How long a client waits for a reply. A command that hangs must last until the rule `deadline` can judge it.
pub(crate) const PATIENCE_MS: u64 = 120_000;
/// The hash tags of the workloads' keys.
pub(crate) const TAGS: &[&[u8]] = &[b"{a}", b"{b}", b"{c}", b"{d}"];
