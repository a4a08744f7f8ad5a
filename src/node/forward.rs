//! Passing on: on a node that follows, the commands of its clients go to the leader and the replies come back, so that any
//! client may use any node (RULES.md 20).
//!
//! Each client that sends such a command gets a connection of its own to the leader, over the authenticated link between
//! nodes. There its commands run in an ordinary session, which is told who the client is. MULTI and what it queues stay here
//! until EXEC; commands about this node are executed here, in their place among the others.
//!
//! - `route` which command goes where · `consent` answers of this node to which the leader may object · `log_end` reads here
//! - `receiver` whom the leader is to tell what another client caches · `counts` what INFO needs of the leader
//! - `frame` how the leader marks where a reply ends · `report` what it ran for a client · `mirror` what a session knows of itself there
//! - `upstream` the connection to the leader, what was sent over it and what is owed · `passed` the leader's side
//!
//! What always holds: replies reach the client in the order of its commands; a command is given to another leader only if it
//! was certainly not executed; one whose outcome is not known is said to be so, and the connection ends (RULES.md 6).

pub(crate) mod accept;
mod admission;
mod counts;
pub(crate) mod host;
mod read_index;
mod redirect;
pub(crate) mod retry;
pub(crate) mod route;
pub(crate) mod send;
