//! [`Disconnect`]: why a link to the leader has ended.

/// Why a link has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disconnect {
    /// No unanswered command has had an effect, and none ever will.
    NotExecuted,
    /// The log has all receipts of the link, and none for an unanswered command.
    NotLogged,
    /// The leader has closed the session, or what it has executed cannot be found out.
    Closed,
    /// The leader has failed or stepped down. The log may tell what it has executed.
    Broken,
}
