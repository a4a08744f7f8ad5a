//! Keys, values and function libraries, independent of the file they came from.
//!
//! | file | job |
//! |---|---|
//! | `item` | what every reader yields |
//! | `value`, `kind`, `stream` | a decoded value, its type, and the entries of a stream |
//! | `builder` | decodes a value from its parts |
//! | `document` | the text of a JSON document |
//! | `stream_state` | a stream's released entries and idempotent producers |
//! | `aux_fields` | scripts, users, hash field TTLs and stream state, which RDB files keep in auxiliary fields |
//! | `image`, `json_lines` | decode items from an intact RDB image, and keys from JSON |
//! | `json_text` | JSON lines as UTF-8 text |
//! | `server_version` | which server wrote a file |
//! | `limits` | refuses values that parse, but that Redis does not load |
//! | `digest` | a hash that is equal for equal contents |
//! | `selection` | the key filter |
//! | `key_stats`, `memory_estimate` | key listings and statistics, and a key's memory use in Redis and Valkey |

mod aux_fields;
mod builder;
mod digest;
pub(crate) mod document;
mod image;
mod item;
pub(crate) mod json_lines;
pub(crate) mod json_text;
pub mod key_stats;
pub(crate) mod kind;
pub(crate) mod limits;
pub mod memory_estimate;
pub mod selection;
pub(crate) mod server_version;
pub(crate) mod stored;
mod stream;
mod stream_state;
mod value;

pub use aux_fields::AuxField;
pub use builder::ValueBuilder;
pub use digest::{digest, name_digest};
pub(crate) use image::{ImageError, Offer, read_image, read_image_except};
pub use item::Item;
pub(crate) use item::Sink;
pub use kind::Kind;
pub(crate) use stream::shown_entries;
pub use stream::{Entry, entries};
pub use value::{Consumer, Field, Group, Key, Member, Pending, Stream, Value};
