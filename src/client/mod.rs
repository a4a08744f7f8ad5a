//! DOC

pub mod acl;
pub mod forwarding;
pub(crate) mod keys;
pub mod output_limits;
pub(crate) mod pipeline;
pub mod pubsub;
pub mod redaction;
pub mod registry;
pub mod reply_queue;
pub mod session;
pub mod sessions;
pub mod stats;
pub mod tracking;
