//! The data structures of the value types. They are independent of arguments and replies, and hide
//! their encodings from handlers.

pub mod bits;
pub mod bloom;
pub mod direction;
pub mod encodings;
pub mod geo;
pub mod hash;
pub mod hyperloglog;
pub mod json;
pub mod list;
pub mod set;
pub mod sorted_set;
pub mod stream;
pub mod string;
pub mod time_series;
pub mod ttls;
pub(crate) mod unordered;
