//! RDB format constants: opcodes, type codes, and length and string encodings.
//!
//! Used by the reader and the writer, so that neither can drift from the other.

/// The version that the writer states: the newest that stock Redis 7.0 loads.
pub(crate) const VERSION_WRITTEN: u16 = 10;
/// The version of payloads that hold hash field TTLs (Redis 7.4).
pub(crate) const VERSION_OF_FIELD_DEADLINES: u16 = 12;
/// The version of payloads that hold a stream with the active times of its consumers.
pub(crate) const VERSION_OF_ACTIVE_TIMES: u16 = 11;
/// The version of payloads that hold an array, or a stream with the state of Redis 8.8.
pub(crate) const VERSION_OF_ARRAYS: u16 = 14;
/// The first version whose keys may have module metadata (Redis 8.6).
pub(crate) const VERSION_OF_KEY_METADATA: u32 = 13;
/// The first version with hash templates (Redis 8.10).
pub(crate) const VERSION_OF_TEMPLATES: u32 = 15;
/// The auxiliary field that precedes a blessed key in a version without an opcode for that.
pub(crate) const BLESSED_FIELD: &[u8] = b"hf-blessed";
/// The newest version of Redis that the reader was tested with (Redis 8.12).
pub(crate) const VERSION_REDIS_MAX: u32 = 17;
/// The highest type code of that version.
pub const TYPE_CODE_MAX: u8 = type_code::SET_EXPIRING;
/// The first version of Valkey's own numbering (Valkey 9.0).
pub(crate) const VERSION_VALKEY: u32 = 80;
/// The newest one that the reader was tested with (Valkey 9.2).
pub(crate) const VERSION_VALKEY_MAX: u32 = 81;
/// How far past those a number is taken for a later version rather than for damage.
pub(crate) const LATER_VERSIONS: u32 = 20;

pub(crate) mod opcode {
    //! First bytes of records that are not keys.
    pub(crate) const BLESSED: u8 = 241;
    /// Valkey has a command in this place, in the copy of a forkless sync.
    pub(crate) const HASH_TEMPLATE: u8 = 242;
    pub(crate) const KEY_META_OR_SLOT_IMPORT: u8 = 243;
    pub(crate) const SLOT_INFO: u8 = 244;
    pub(crate) const FUNCTION: u8 = 245;
    pub(crate) const FUNCTION_PRE_RELEASE: u8 = 246;
    pub(crate) const MODULE_AUX: u8 = 247;
    pub(crate) const IDLE: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub(crate) const RESIZE_DB: u8 = 251;
    pub(crate) const EXPIRE_MS: u8 = 252;
    pub(crate) const EXPIRE_SECONDS: u8 = 253;
    pub(crate) const SELECT_DB: u8 = 254;
    pub(crate) const END: u8 = 255;
}

pub(crate) mod type_code {
    //! First bytes of keys' records.
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const ZSET_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const ZSET: u8 = 5;
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const ZSET_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const QUICKLIST_ZIPLIST: u8 = 14;
    pub(crate) const STREAM: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const ZSET_LISTPACK: u8 = 17;
    pub(crate) const QUICKLIST: u8 = 18;
    pub(crate) const STREAM_2: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_3: u8 = 21;
    /// Redis: a hash with field TTLs, in a release candidate's format. Valkey: `HASH_2`.
    pub(crate) const HASH_EXPIRING_22: u8 = 22;
    pub(crate) const HASH_LISTPACK_EXPIRING_RC: u8 = 23;
    /// Only in Valkey.
    pub(crate) const PATH_HASH: u8 = 23;
    pub(crate) const HASH_EXPIRING: u8 = 24;
    pub(crate) const HASH_LISTPACK_EXPIRING: u8 = 25;
    pub(crate) const STREAM_4: u8 = 26;
    pub(crate) const STREAM_5: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
    pub(crate) const TEMPLATE_LISTPACK: u8 = 29;
    pub(crate) const TEMPLATE_LISTPACK_BY_ID: u8 = 30;
    pub(crate) const TEMPLATE_ARRAY: u8 = 31;
    pub(crate) const TEMPLATE_ARRAY_BY_ID: u8 = 32;
    pub(crate) const BITMAP: u8 = 33;
    pub(crate) const SET_LISTPACK_EXPIRING: u8 = 34;
    pub(crate) const SET_EXPIRING: u8 = 35;

    /// Whether this is a hash with a template (RDB 15).
    pub(crate) const fn has_template(code: u8) -> bool {
        matches!(
            code,
            TEMPLATE_LISTPACK | TEMPLATE_LISTPACK_BY_ID | TEMPLATE_ARRAY | TEMPLATE_ARRAY_BY_ID
        )
    }
}

pub(crate) mod length {
    //! First bytes of lengths and of strings in a special encoding.
    pub(crate) const BITS_32: u8 = 0x80;
    pub(crate) const BITS_64: u8 = 0x81;
    pub(crate) const STRING_I8: u8 = 0;
    pub(crate) const STRING_I16: u8 = 1;
    pub(crate) const STRING_I32: u8 = 2;
    pub(crate) const STRING_LZF: u8 = 3;
}

pub(crate) mod module_opcode {
    //! The type tags of the values in a module payload.
    pub(crate) const END: u64 = 0;
    pub(crate) const SIGNED: u64 = 1;
    pub(crate) const UNSIGNED: u64 = 2;
    pub(crate) const FLOAT: u64 = 3;
    pub(crate) const DOUBLE: u64 = 4;
    pub(crate) const STRING: u64 = 5;
}

/// A quicklist node that holds one plain element.
pub(crate) const NODE_PLAIN: u64 = 1;
/// A quicklist node that holds a listpack.
pub(crate) const NODE_PACKED: u64 = 2;
/// "Unknown" as a stream group's count of read entries.
pub(crate) const ENTRIES_READ_UNKNOWN: u64 = u64::MAX;
