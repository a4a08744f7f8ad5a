//! Locates the corruption in a snapshot by comparing each block with its mark, so that an error can
//! name a byte range. It changes nothing and holds about one block in memory.

use std::io::{self, Read};
use std::ops::Range;

use holdfast_formats::rdb::BlockScan;

/// The first block that does not match its mark. If a mark itself is corrupt, the range extends to
/// the next valid mark. The bytes after the last mark count as one block.
///
/// # Errors
/// The stream fails.
pub(crate) fn first_damage<R: Read>(stream: R) -> io::Result<Range<u64>> {
    let mut blocks = BlockScan::new(stream);
    while let Some(block) = blocks.next_block()? {
        if block.mark.start != block.start {
            return Ok(block.start..block.mark.start.clamp(block.start, block.end));
        }
        if !block.is_whole() {
            return Ok(block.start..block.end);
        }
    }
    Ok(blocks.rest())
}

#[cfg(test)]
mod tests {
    use holdfast_formats::rdb::{BlockMark, Compression, KeyAttributes, RdbWriter};

    use super::*;

    #[test]
    fn a_changed_byte_is_found_in_its_block() {
        let mut writer =
            RdbWriter::with_block_marks(Vec::new(), Compression::None).expect("memory");
        for number in 0..8_000_u32 {
            writer.mark_block_if_due(0).expect("memory");
            let key = format!("key {number}");
            let attributes = KeyAttributes::default();
            let mut value = writer.key(key.as_bytes(), attributes).expect("memory");
            value.string(b"some value of some length").expect("memory");
            value.finish();
        }
        writer.mark_block(0).expect("memory");
        let file = writer.finish().expect("memory");
        let whole = first_damage(file.as_slice()).expect("memory");
        assert_eq!(whole.end, file.len() as u64, "only the trailer has no mark");
        for at in (0..file.len() - 9).step_by(1999) {
            let mut changed = file.clone();
            changed[at] ^= 8;
            let found = first_damage(changed.as_slice()).expect("memory");
            // A corrupt mark is attributed to the block before it.
            let near = found.start..found.end + BlockMark::FIELD_BYTES as u64 + 1;
            assert!(near.contains(&(at as u64)), "{at} is not in {found:?}");
            assert!(found.end - found.start < 2 * 66_000, "{found:?} for {at}");
        }
    }
}
