//! Reads the log of another process or of a stopped one, and changes nothing.

use std::path::Path;

use crate::record::Record;
use crate::salvage::Folder;
use crate::scan::{Later, Scan};
use crate::segment::{BLOCK, SegmentHeader, sequence_of};
use crate::storage::Storage as _;
use crate::{GroupId, WalError};

/// Visits the records of a group in the log in `directory`, in order.
///
/// # Errors
/// The log cannot be read, or is damaged or incomplete in its durable part.
pub fn for_each_record(
    directory: &Path,
    group: GroupId,
    mut visit: impl FnMut(Record),
) -> Result<(), WalError> {
    let (folder, shown) = (
        Folder(directory.to_owned()),
        directory.display().to_string(),
    );
    let names = folder.list();
    let names = names.map_err(|source| WalError::io("list", &shown, source))?;
    let header_of = |name: &String| {
        let mut block = [0; BLOCK];
        folder.open(name).ok()?.read_at(&mut block, 0).ok()?;
        SegmentHeader::decode(&block)
    };
    let mut segments = names.iter().filter(|name| sequence_of(name).is_some());
    let header = segments.find_map(header_of);
    let scan = Scan::open(
        &folder,
        header.ok_or(WalError::Missing { directory: shown })?.log_id,
    )?;
    let end = scan.for_each_frame(|frame| {
        for item in frame.records() {
            match item? {
                (found, record) if found == group => visit(record),
                _ => {}
            }
        }
        Ok(())
    })?;
    match end.later {
        Later::Promised => Err(scan.damage(&end)),
        Later::Nothing | Later::Unpromised => scan.refuse_missing_end(&end),
    }
}
