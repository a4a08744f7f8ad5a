//! Checks, inspects and repairs RDB files.
//!
//! | file | job |
//! |---|---|
//! | `survey`, `check`, `verdict` | validate a file in one pass, and predict what each server would do |
//! | `signs` | recognizes an image, and a copy of one, in damaged bytes |
//! | `unsupported` | tells a newer format from damage |
//! | `inspect`, `show`, `fields` | summaries and key listings, and the fields at one offset |
//! | `secrets` | hides a password in listings |
//! | `repair`, `output` | try the repair methods in order, and write the result |
//! | `undo`, `syndrome`, `blocks` | locate changed bytes by the file checksum or a snapshot's block checksums |
//! | `collect`, `walk`, `findings` | find the intact records of a damaged file |
//! | `resync`, `key_profile` | find the next record after damage |
//! | `partial_record`, `oddity`, `suspect_keys`, `key_names` | salvage parts of values, and decide which keys to trust |
//! | `large_key` | finds the elements of a collection before and behind damage |
//! | `library`, `tail` | validate a function library, and what follows the checksum |
//! | `contents`, `digest`, `duplicates`, `name_hashes` | hash values, and detect duplicate members and keys |
//! | `header`, `stream` | the file header, and patched or checksummed readers |

mod blocks;
mod check;
mod collect;
mod contents;

mod digest;
mod duplicates;
mod fields;
mod findings;
mod header;
mod inspect;
mod key_names;
mod key_profile;
mod large_key;
mod library;
mod name_hashes;
mod oddity;
mod output;
mod partial_record;
mod repair;
mod resync;
mod secrets;
mod show;
mod signs;
mod stream;
mod survey;
mod suspect_keys;
mod syndrome;
mod tail;
mod undo;
mod unsupported;
mod verdict;
mod walk;

pub use check::check;
pub(crate) use check::{assess, diagnose, verdicts_and_last_database};
pub use contents::contents;
pub(crate) use digest::{FirstBytes, Hashes, hash_of};
pub(crate) use inspect::list_keys;
pub use inspect::{Summary, summarise};
pub(crate) use key_names::for_each_name;
pub(crate) use library::{VALKEY_LIBRARY, checked_record, needs_valkey};
pub(crate) use name_hashes::{HASHES_BYTES_MAX, NameHashes};
pub(crate) use output::read_back_and_finish;
pub(crate) use repair::{Known, repair_with};
pub use repair::{Method, RepairPaths, RepairReport, repair};
pub(crate) use show::print_fields;
pub use show::show_offset;
pub(crate) use signs::{
    RESTARTED_COPY, has_end_mark, has_magic, holds_records, is_packed, longest_copy,
};
pub(crate) use survey::has_distinct_keys;
pub(crate) use syndrome::{ADJACENT_BYTES_MAX, Patch, explain, explain_block};
pub(crate) use tail::second_image_at;
pub(crate) use undo::undone;
pub(crate) use unsupported::{END_WITHOUT_CHECKSUM, Unread, refuse_unsupported, version_note};
pub(crate) use verdict::{DATABASES, database_refusal, newest_known};
