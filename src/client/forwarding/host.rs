//! [`Host`]: how forwarding reaches the node, which is a layer above it.

use std::rc::Rc;

use holdfast_engine::CommandError;
use holdfast_engine::keyspace::DatabaseIndex;

use super::mirror::ConfigSet;
use crate::client::registry::Registry;
use crate::client::session::{OwnedCommand, Session, SessionId};

/// What a link to the leader needs from the node that it runs on.
pub(crate) trait Host {
    /// The node's commands.
    fn registry(&self) -> &Rc<Registry>;

    /// Asks the leader for the end marks that clients have begun to wait for.
    fn request_end_marks(&mut self);

    /// Applies the node-local options of a CONFIG SET that has run at the leader.
    fn apply_local_options(
        &mut self,
        session: &Session,
        config_set: &ConfigSet,
    ) -> Result<(), CommandError>;

    /// Whether the node has a database that the leader has selected, or could add it.
    fn provide_database(&mut self, database: DatabaseIndex) -> bool;

    /// Counts an error reply for INFO.
    fn count_error(&mut self, text: &str);

    /// Makes the session's next transaction fail.
    fn fail_watches(&mut self, id: SessionId);

    /// Whether a session is subscribed to anything that this node does not publish itself.
    fn needs_leaders_messages(&self, session: &Session) -> bool;

    /// Whether a command log takes a request or a reply of this size.
    fn is_large(&self, request_bytes: usize, reply_bytes: usize) -> bool;

    /// Offers a command that the leader has answered to the logs of large requests and replies.
    fn log_if_large(&mut self, session: &Session, command: &OwnedCommand, reply_bytes: usize);

    /// Counts the calls in a report from the leader. `commands` is the encoded command or
    /// transaction that the report covers.
    fn count_report(&mut self, session: &Session, report: &[u8], commands: &[u8]);
}
