//! The limits of COMMANDLOG and SLOWLOG. Those of the slow log itself are fields of `Config`.

/// The options of the command logs.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommandLogOptions {
    /// `commandlog-request-larger-than` and `commandlog-large-request-max-len`.
    pub requests: LogLimits,
    /// `commandlog-reply-larger-than` and `commandlog-large-reply-max-len`.
    pub replies: LogLimits,
    /// What an entry of any log keeps of its command.
    pub entry: EntryLimits,
}

/// Which commands a log takes, and how many.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogLimits {
    /// The least duration or size; negative: none is taken.
    pub threshold: i64,
    /// The maximum number of entries.
    pub length_max: usize,
}

/// How much of a command line is logged.
#[derive(Clone, Copy, Debug, Default)]
pub struct EntryLimits {
    /// `slowlog-entry-max-argc`.
    pub arguments_max: usize,
    /// `slowlog-entry-max-string-len`.
    pub argument_bytes_max: usize,
}
