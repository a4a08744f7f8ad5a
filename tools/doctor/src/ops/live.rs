//! The client for running servers, with or without shards.
//!
//! | file | job |
//! |---|---|
//! | `keys` | reads and compares keys |
//! | `ranges` | compares a large key with the server's |
//! | `layout` | finds the nodes and databases that have keys |
//! | `nodes`, `server` | route commands to shards; one connection |
//! | `address`, `tls` | a server's URL; the certificates |
//! | `version` | refuses an old release of Holdfast |

mod address;
pub(crate) mod keys;
pub(crate) mod layout;
pub(crate) mod nodes;
pub(crate) mod ranges;
pub(crate) mod server;
pub(crate) mod tls;
pub(crate) mod version;
