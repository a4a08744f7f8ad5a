//! The file `clock`: one reading of this node's wall clock and the log's time.
//!
//! With it, a restarted node knows how far its wall clock is from the log's time. It is written only
//! when that distance changes, so a node whose clock has always been right has none.

use std::path::Path;
use std::{fs, io};

use holdfast_engine::clock::ClockRecord;
use holdfast_wal::durable;

const NAME: &str = "clock";
const TEMPORARY: &str = "clock.tmp";

pub(super) fn is_own_name(name: &str) -> bool {
    [NAME, TEMPORARY].contains(&name)
}

/// The saved reading. Without the file, the clocks agree.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub(crate) fn read(dir: &Path) -> io::Result<ClockRecord> {
    match fs::read(dir.join(NAME)) {
        Ok(text) => text
            .strip_suffix(b"\n")
            .and_then(ClockRecord::parse)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "it is not a clock record")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(ClockRecord::default()),
        Err(error) => Err(error),
    }
}

/// Replaces the saved reading durably.
///
/// # Errors
/// The file cannot be written.
pub(crate) fn write(dir: &Path, reading: ClockRecord) -> io::Result<()> {
    let text = format!("{reading}\n");
    Ok(durable::replace(
        &dir.join(NAME),
        &dir.join(TEMPORARY),
        text.as_bytes(),
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_is_one_line_and_a_cut_one_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("clock");
        assert_eq!(read(dir.path()).unwrap(), ClockRecord::default());
        let reading = ClockRecord {
            log_ms: 1_700_000_000_000,
            wall_ms: 1_700_000_900_000,
            step_ms: 0,
        };
        write(dir.path(), reading).unwrap();
        let text = fs::read_to_string(&path).unwrap();
        assert_eq!(text, "1700000000000:1700000900000:0\n");
        assert_eq!(read(dir.path()).unwrap(), reading);
        for length in 0..text.len() {
            fs::write(&path, &text[..length]).unwrap();
            assert!(read(dir.path()).is_err(), "{length} bytes");
        }
    }
}
