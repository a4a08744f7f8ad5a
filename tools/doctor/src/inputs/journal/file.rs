//! One file of an archive: lines in a zstd frame with a checksum. Its first line also has the
//! member `file`, with the `Header`.

use std::io::{self, BufRead as _, BufReader, Read, Write as _};

use holdfast_formats::rdb::StreamId;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::line;

/// It cannot occur elsewhere in a line, since no field's value is an object.
const HEADER_START: &[u8] = br#","file":{"#;
const LINE_END: &[u8] = b"}\n";
const COMPRESSION_LEVEL: i32 = 1;
/// The largest `--file-bytes`, and then the largest entry with every byte escaped.
const TEXT_BYTES_MAX: u64 = 8 << 30;
/// A damaged frame can declare any size.
const RESERVED_BYTES_MAX: u64 = 256 << 20;
/// For the header, and the line that crosses `--file-bytes`.
const SLACK_BYTES: usize = 64 << 10;

/// A file's place in its chain.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The hash of the previous file. The first has none.
    pub(crate) previous: Option<String>,
    /// The stream's archived and lost entries, including those of this file.
    pub(crate) counted: u64,
    /// The entries that were found to be removed since the previous file. `None` after an accepted
    /// gap, where `counted` starts again.
    pub(crate) lost: Option<u64>,
}

/// All that is known of a file without keeping its lines.
#[derive(Clone, Debug)]
pub(crate) struct Summary {
    pub(crate) number: u64,
    pub(crate) key: Vec<u8>,
    pub(crate) header: Header,
    /// The SHA-256 of its text.
    pub(crate) hash: String,
    pub(crate) first_id: StreamId,
    pub(crate) last_id: StreamId,
    pub(crate) entries_count: u64,
}

impl Summary {
    pub(crate) fn follows(&self, previous: &Self) -> bool {
        self.header.previous.as_ref() == Some(&previous.hash) && previous.last_id < self.first_id
    }

    /// The missing entries that the header records, as a noun phrase.
    pub(crate) fn loss(&self) -> Option<String> {
        match self.header.lost {
            Some(0) => None,
            Some(count) => Some(loss_text(count)),
            None => Some(format!(
                "an accepted gap before {} (--accept-gap), with an unknown number of lost entries",
                self.first_id
            )),
        }
    }
}

pub(crate) fn loss_text(count: u64) -> String {
    format!("{count} lost entries, which were removed from the stream before they were archived")
}

/// A file that is intact in itself.
pub(crate) struct File {
    pub(crate) summary: Summary,
    /// Without the header.
    pub(super) lines: Vec<u8>,
}

impl File {
    /// Returns the bytes to store for at least one line, and the file's hash.
    pub(super) fn encode(header: &Header, lines: &mut Vec<u8>) -> io::Result<(Vec<u8>, String)> {
        let at = line::split(lines).next().expect("no file is empty").len() - LINE_END.len();
        let member = format!(r#","file":{}"#, serde_json::to_string(header)?);
        lines.splice(at..at, member.bytes());
        let mut encoder =
            zstd::Encoder::new(Vec::with_capacity(lines.len() / 4), COMPRESSION_LEVEL)?;
        encoder.include_checksum(true)?;
        encoder.set_pledged_src_size(Some(lines.len() as u64))?;
        encoder.write_all(lines)?;
        Ok((encoder.finish()?, hash_of(lines)))
    }

    /// An error that does not come from `stored` means damage.
    pub(super) fn decode(number: u64, stored: impl Read, spare: Vec<u8>) -> io::Result<Self> {
        let mut stored = BufReader::with_capacity(zstd::zstd_safe::DCtx::in_size(), stored);
        let declared = zstd::zstd_safe::get_frame_content_size(stored.fill_buf()?);
        let mut text = text_buffer(spare, declared.ok().flatten().unwrap_or(0));
        let mut decoder = zstd::Decoder::with_buffer(stored)?.single_frame();
        (&mut decoder).take(TEXT_BYTES_MAX).read_to_end(&mut text)?;
        if !decoder.finish().fill_buf()?.is_empty() {
            return Err(io::Error::other("it has bytes after its end"));
        }
        Self::parse(number, text)
            .ok_or_else(|| io::Error::other("its lines are not a stream's entries in order"))
    }

    fn parse(number: u64, mut lines: Vec<u8>) -> Option<Self> {
        let hash = hash_of(&lines);
        let first = line::split(&lines).next()?;
        let (key, first_id) = (line::key_of(first)?, line::id_of(first)?);
        let start = memchr::memmem::rfind(first, HEADER_START)?;
        let end = first.strip_suffix(LINE_END)?.len();
        let header =
            serde_json::from_slice(first.get(start + HEADER_START.len() - 1..end)?).ok()?;
        lines.drain(start..end);
        let (mut last_id, mut entries_count) = (StreamId::MIN, 0);
        for line in line::split(&lines) {
            last_id = line::id_of(line).filter(|id| *id > last_id)?;
            entries_count += 1;
        }
        let summary = Summary {
            number,
            key,
            header,
            hash,
            first_id,
            last_id,
            entries_count,
        };
        lines.ends_with(LINE_END).then_some(Self { summary, lines })
    }

    pub(crate) fn lines(&self) -> &[u8] {
        &self.lines
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (StreamId, &[u8])> {
        line::split(&self.lines).map(|line| (line::id_of(line).expect("it was parsed"), line))
    }
}

/// Room for a file's text. A buffer that grows to it would take several times the memory.
pub(super) fn text_buffer(mut spare: Vec<u8>, expected_bytes: u64) -> Vec<u8> {
    let bytes = expected_bytes.min(RESERVED_BYTES_MAX) as usize;
    spare.clear();
    match spare.capacity() >= bytes {
        true => spare,
        false => Vec::with_capacity(bytes + SLACK_BYTES),
    }
}

pub(super) fn hash_of(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_flipped_bit_cut_or_suffix_yields_other_lines() {
        let mut lines = Vec::new();
        for ms in 1..9 {
            line::write(
                b"k",
                StreamId { ms, sequence: 0 },
                &[b"a", b"\xff", b"file", b"{"],
                &mut lines,
            );
        }
        let header = Header {
            previous: None,
            counted: 8,
            lost: Some(0),
        };
        let (stored, hash) = File::encode(&header, &mut lines.clone()).unwrap();
        let read = |bytes: &[u8]| {
            File::decode(1, bytes, Vec::new())
                .ok()
                .map(|file| (file.summary.hash, file.lines))
        };
        let intact = Some((hash, lines));
        assert_eq!(read(&stored), intact);
        assert_eq!(read(&stored.repeat(2)), None);
        for at in 0..stored.len() {
            assert_eq!(read(&stored[..at]), None, "cut at {at}");
            for bit in 0..8 {
                let mut flipped = stored.clone();
                flipped[at] ^= 1 << bit;
                let found = read(&flipped);
                assert!(found.is_none() || found == intact, "bit {bit} of byte {at}");
            }
        }
    }
}
