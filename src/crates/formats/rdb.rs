//! RDB files and DUMP payloads, read and written as streams.
//!
//! | file | what |
//! |---|---|
//! | `codes` | opcodes, type codes, markers |
//! | `part` | the parts of a decoded value, and the trait that receives them |
//! | `reader` | reads a file record by record |
//! | `salvage` | recovers elements from a damaged value |
//! | `collection` | the count of a large value, and single items of it |
//! | `template` | hashes that share their field names |
//! | `skip` | skips a value without decoding it |
//! | `value`, `stream`, `stream_id`, `stream_producers`, `ziplist`, `packed`, `module`, `expiring` | one value, by its type code |
//! | `array`, `bitmap`, `path_hash` | types that are handed over like the values of modules |
//! | `module_values` | encodes and decodes module payloads |
//! | `json` | JSON documents as RedisJSON and valkey-json save them |
//! | `series` | time series as Redis's module saves them |
//! | `writer`, `value_writer`, `stream_writer` | files of version 10 |
//! | `block_mark`, `block_scan` | block checksums, for resuming after corruption |
//! | `dump` | payloads of DUMP and RESTORE |
//! | `input`, `output` | lengths and strings, position and checksum |

mod array;
mod bitmap;
mod block_mark;
mod block_scan;
mod codes;
mod collection;
mod dump;
mod expiring;
mod input;
mod json;
mod module;
mod module_aux;
mod module_values;
mod output;
mod packed;
mod part;
mod path_hash;
mod reader;
mod salvage;
mod series;
mod skip;
mod stream;
mod stream_id;
mod stream_producers;
mod stream_writer;
mod template;
mod value;
mod value_writer;
mod writer;
mod ziplist;

pub(crate) use input::Input;

pub use array::{ARRAY_ID, array_len};
pub use bitmap::{BAD_BITMAP, BITMAP_ID, LONG_BITMAP_ID, bitmap_bytes, bitmap_string};
pub use block_mark::BlockMark;
pub use block_scan::{BlockScan, MarkedBlock};
pub use codes::TYPE_CODE_MAX;
pub use collection::{Collection, ItemReader};
pub use dump::{
    DumpWriter, RestoreError, dump_functions, payload_version, restore, restore_functions,
    with_known_trailer,
};
pub use input::{BAD_COMPRESSION, BAD_SIZE, BAD_ZIPLIST, BAD_ZIPMAP};
pub use json::{JSON_ID, JSON_TYPE, JSON_VERSIONS, json_payload, json_text};
pub use module::is_built_in;
pub use module_aux::{ModuleAux, module_name};
pub use module_values::{ModuleReader, ModuleWriter, module_id, module_version};
pub use output::{Compression, put_length};
pub use packed::is_map;
pub use part::{Part, Refused, ReleasedEntry, StreamCounters, StreamId, StreamMeta, ValueSink};
pub use path_hash::{BAD_PATH_HASH, PATH_HASH_ID, PathHash};
pub use reader::{Checksum, KeyRecord, Next, RdbReader, Record};
pub use salvage::{Completeness, Salvaged, SalvagedKind};
pub use series::{
    SeriesHead, SeriesLine, SeriesMemory, SeriesReader, SeriesRule, SeriesSample, SeriesTotals,
    SeriesWriter,
};
pub use stream::{NodeSummary, RELEASED_ENTRIES, StreamLayout, WRONG_STREAM_LENGTH};
pub use stream_producers::{ProducerIds, ProducerState};
pub use stream_writer::StreamWriter;
pub use template::HASH_TEMPLATE;
pub use value::{Content, Dialect, ZIPMAP_COUNT_255};
pub use value_writer::ValueWriter;
pub use writer::{FileVersion, KeyAttributes, RdbWriter};

#[cfg(test)]
mod tests;
