//! The paths under which release 0.2.0 exported the items of this module.

pub use super::routing as forward;

pub mod clients {
    pub use crate::node::connection::{self, memory_limit};
    pub use crate::node::push::monitor;
}

pub mod transfers {
    pub use crate::node::jobs::{migrating_keys as migrations, queue as jobs};
}
