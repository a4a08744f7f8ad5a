//! The users of this node, and what they have done. `client::acl` has the rules for what a user may do.
//!
//! - `users`: keeps the ACL users in step with the log.
//! - `audit`: records who has sent each administrative command.

pub(crate) mod audit;
pub(crate) mod users;
