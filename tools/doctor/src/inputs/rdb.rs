//! RDB files.
//!
//! | file | what |
//! |---|---|
//! | `survey` | what a good file holds, in numbers |
//! | `check`, `verdict` | every byte looked at; what servers would do |
//! | `inspect`, `show`, `types` | summaries and lists; one key, one place |
//! | `repair` | the ladder of repair, and its report |
//! | `syndrome`, `blocks` | what checksums say about changed bytes: of the file, and of a snapshot's blocks |
//! | `collect`, `walk`, `findings`, `resync`, `profile` | what is good of a damaged file, and where reading goes on |
//! | `rebuild`, `doubt`, `suspects` | records made anew; which keys are to be trusted; the names of the others |
//! | `contents` | what a good file holds, to compare it by |
//! | `header`, `stream` | first bytes; files as streams |
//! | `digest`, `distinct`, `name_hashes` | values as numbers; members and keys that come twice |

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
mod name_hashes;
mod partial_record;
mod repair;
mod resync;
mod show;
mod stream;
mod survey;
mod suspect_keys;
mod syndrome;
mod verdict;
mod walk;

pub use check::check;
pub use contents::contents;
pub(crate) use digest::{FirstBytes, Hashes, hash_of};
pub use inspect::{Summary, list_keys, summarise};
pub(crate) use key_names::for_each_name;
pub(crate) use name_hashes::{HASHES_BYTES_MAX, NameHashes};
pub use repair::{Method, RepairPaths, RepairReport, repair};
pub(crate) use repair::{read_back_and_finish, undone};
pub(crate) use show::print_fields;
pub use show::show_offset;
pub(crate) use survey::has_distinct_keys;
pub(crate) use syndrome::{Patch, explain};
