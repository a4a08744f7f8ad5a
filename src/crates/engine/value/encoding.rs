//! The encoding names that clients see. Redis 8.8 has other names than 7.0 for small values; how
//! Holdfast stores them does not depend on the mode.

use super::ValueRef;
use crate::options::Options;
use crate::values::string::StringRef;

/// Redis 8.8 embeds a string in its key's allocation if both together have at most this many bytes.
const EMBEDDED_WITH_KEY_BYTES_MAX: usize = 41;

impl ValueRef<'_> {
    /// The name that `OBJECT ENCODING` answers for this value at `key`.
    pub fn shown_encoding(self, key: &[u8], options: &Options) -> &'static str {
        match self {
            _ if !options.compatibility.is_eight() => self.encoding_name(),
            Self::List(list) if list.is_one_block() => "listpack",
            Self::Set(set) if set.counts_as_listpack(options) => match set.is_timed() {
                true => "listpackex",
                false => "listpack",
            },
            Self::String(StringRef::Whole(bytes))
                if key.len() + bytes.len() > EMBEDDED_WITH_KEY_BYTES_MAX =>
            {
                "raw"
            }
            _ => self.encoding_name(),
        }
    }
}
