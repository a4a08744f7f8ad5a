//! ACL rules, and the permissions that they give.

mod database_permissions;
mod key_permissions;
mod rules;
