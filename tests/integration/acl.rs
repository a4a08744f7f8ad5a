//! ACL rules, and the permissions that they give.

pub(crate) mod command_table;
mod database_permissions;
mod key_permissions;
mod prefix_permissions;
mod rules;
