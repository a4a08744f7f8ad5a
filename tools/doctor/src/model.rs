//! What files hold, whatever their kind: keys with their values, and libraries of functions.
//!
//! | file | what |
//! |---|---|
//! | `value` | a value by itself, built from the parts that readers hand over |
//! | `stream` | the entries of a stream's packed nodes |
//! | `digest` | what is equal for equal contents |
//! | `beside` | what files hold in fields of their own: scripts, users, deadlines of fields |
//! | `json` | keys from JSON lines |
//! | `source` | the keys of any input, one after the other |

mod aux_fields;
mod digest;
mod image;
mod item;
pub(crate) mod json_lines;
pub mod key_stats;
pub(crate) mod kind;
pub mod memory_estimate;
mod stream;
mod value;

pub use aux_fields::Beside;
pub use digest::{digest, name_digest};
pub(crate) use image::{
    ImageError, damaged, has_commands_behind, read_image, read_image_and_fields,
};
pub use item::Item;
pub(crate) use item::Sink;
pub use kind::Kind;
pub use stream::{Entry, entries};
pub use value::{Consumer, Field, Group, Key, Pending, Stream, Value, ValueBuilder};
