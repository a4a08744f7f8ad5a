//! Reports data behind the end of an RDB image, as in two dumps that were joined with `cat`.

use std::path::Path;

use holdfast_files::Tail;

use super::stream::open_at;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::report::{Finding, Report};

const SECOND_IMAGE: &str = "a second RDB file, whose keys servers ignore and a repair omits";
const OTHER_DATA: &str = "further data, which servers ignore and a repair omits";

/// The finding for data from offset `end` on. `None` for padding and junk.
pub(super) fn finding(path: &Path, end: u64) -> Result<Option<Finding>, DoctorError> {
    if Tail::of(open_at(path, end)?).map_err(DoctorError::io("read", path))? != Tail::Data {
        return Ok(None);
    }
    let bytes = FileBytes::open(path)?;
    let rest = usize::try_from(end).ok().and_then(|end| bytes.get(end..));
    let find = |magic| memchr::memmem::find(rest?, magic);
    let second = [&b"REDIS0"[..], b"VALKEY0"]
        .into_iter()
        .filter_map(find)
        .min();
    let (at, found) = second.map_or((0, OTHER_DATA), |at| (at as u64, SECOND_IMAGE));
    let finding = Finding::damage(path, end + at, "the end of the file", found);
    Ok(Some(finding.until(bytes.len() as u64)))
}

/// The offset of the second RDB file that a report names.
pub(crate) fn second_image_at(report: &Report) -> Option<u64> {
    let mut findings = report.findings.iter();
    findings
        .find(|it| it.found == SECOND_IMAGE)
        .map(|it| it.offset)
}
