//! Who a session is. `client::acl` has the rules for what that user may do.
//!
//! - `users`: keeps the ACL users in step with the log.
//! - `logins`: checks logins against the leader's users.
//! - `audit`: records who has sent each administrative command.

pub(crate) mod audit;
pub(crate) mod users;
