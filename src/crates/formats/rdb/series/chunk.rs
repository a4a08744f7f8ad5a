//! A chunk of samples, compressed or not (the module's `src/compressed_chunk.c` and `chunk.c`):
//!
//! ```text
//! plain       U first time, U samples, U bytes, S u64le time and f64le value of each, then padding
//! compressed  U bytes, U samples, U bits in use, U bits of the first value, U first time,
//!             U last time, U last time delta, U bits of the last value,
//!             U leading and U trailing zeros of the last window, S packed samples
//! ```
//!
//! An empty series has one empty chunk.

use super::super::module_values::{ModuleReader, ModuleWriter};
use super::super::part::Refused;
use super::bits::{BitReader, BitWriter};
use super::packed::State;
use super::{BROKEN, SeriesSample};

/// Compressed data is padded to whole words of this size, at least one.
const WORD_BYTES: usize = 8;
/// The size of an uncompressed sample. An uncompressed chunk is at least this large.
const SAMPLE_BYTES: usize = 16;

const OTHERS: Refused = Refused("a time series chunk whose samples do not match its header");

/// A callback that receives each sample.
pub(super) type Take<'t> = dyn FnMut(SeriesSample) -> Result<(), Refused> + 't;

/// Passes each sample of an uncompressed chunk to `take`.
pub(super) fn read_plain(
    values: &mut ModuleReader<'_>,
    take: &mut Take<'_>,
) -> Result<(), Refused> {
    let (count, bytes) = plain_parts(values).ok_or(BROKEN)?;
    let (numbers, _) = bytes.as_chunks::<8>();
    let (pairs, _) = numbers.as_chunks::<2>();
    let count = usize::try_from(count).unwrap_or(usize::MAX);
    let samples = pairs.get(..count).ok_or(OTHERS)?;
    samples.iter().try_for_each(|[ms, value]| {
        take(SeriesSample {
            ms: u64::from_le_bytes(*ms),
            value: f64::from_le_bytes(*value),
        })
    })
}

fn plain_parts(values: &mut ModuleReader<'_>) -> Option<(u64, Vec<u8>)> {
    let _first_ms = values.unsigned()?;
    let count = values.unsigned()?;
    let _bytes = values.unsigned()?;
    Some((count, values.string()?))
}

/// A compressed chunk's header fields and data.
struct Packed {
    count: u64,
    bits: u64,
    first: SeriesSample,
    last: SeriesSample,
    bytes: Vec<u8>,
}

impl Packed {
    fn read(values: &mut ModuleReader<'_>) -> Option<Self> {
        let _bytes = values.unsigned()?;
        let (count, bits) = (values.unsigned()?, values.unsigned()?);
        let value = f64::from_bits(values.unsigned()?);
        let ms = values.unsigned()?;
        let first = SeriesSample { ms, value };
        let ms = values.unsigned()?;
        let _distance = values.unsigned()?;
        let value = f64::from_bits(values.unsigned()?);
        let last = SeriesSample { ms, value };
        let _window = (values.unsigned()?, values.unsigned()?);
        let bytes = values.string()?;
        Some(Self {
            count,
            bits,
            first,
            last,
            bytes,
        })
    }
}

/// Passes each sample of a compressed chunk to `take`.
pub(super) fn read_packed(
    values: &mut ModuleReader<'_>,
    take: &mut Take<'_>,
) -> Result<(), Refused> {
    let packed = Packed::read(values).ok_or(BROKEN)?;
    if packed.count == 0 {
        return Ok(());
    }
    take(packed.first)?;
    let mut state = State::new(packed.first);
    let mut bits = BitReader::new(&packed.bytes);
    for _ in 1..packed.count {
        take(state.read(&mut bits).ok_or(OTHERS)?)?;
    }
    let is_last = (state.last.ms, state.last.value.to_bits())
        == (packed.last.ms, packed.last.value.to_bits());
    if bits.position() != packed.bits || !is_last {
        return Err(OTHERS);
    }
    Ok(())
}

/// Writes a chunk that is not compressed.
pub(super) fn write_plain(samples: impl Iterator<Item = SeriesSample>, values: &mut ModuleWriter) {
    let (mut first_ms, mut count, mut bytes) = (None, 0_u64, Vec::new());
    for sample in samples {
        first_ms.get_or_insert(sample.ms);
        count = count.saturating_add(1);
        bytes.extend(sample.ms.to_le_bytes());
        bytes.extend(sample.value.to_le_bytes());
    }
    bytes.resize(bytes.len().max(SAMPLE_BYTES), 0);
    values.unsigned(first_ms.unwrap_or(0));
    values.unsigned(count);
    values.unsigned(size(&bytes));
    values.string(&bytes);
}

/// Writes a compressed chunk.
pub(super) fn write_packed(
    mut samples: impl Iterator<Item = SeriesSample>,
    values: &mut ModuleWriter,
) {
    let first = samples.next();
    let mut count = u64::from(first.is_some());
    let mut state = State::new(first.unwrap_or_default());
    let mut bits = BitWriter::default();
    for sample in samples {
        state.write(sample, &mut bits);
        count = count.saturating_add(1);
    }
    let bits_count = bits.count();
    let mut bytes = bits.finish();
    let whole = bytes.len().max(WORD_BYTES);
    bytes.resize(whole.next_multiple_of(WORD_BYTES), 0);
    let first = first.unwrap_or_default();
    values.unsigned(size(&bytes));
    values.unsigned(count);
    values.unsigned(bits_count);
    values.unsigned(first.value.to_bits());
    values.unsigned(first.ms);
    values.unsigned(state.last.ms);
    values.unsigned(state.distance.cast_unsigned());
    values.unsigned(state.last.value.to_bits());
    values.unsigned(state.window.leading.into());
    values.unsigned(state.window.trailing.into());
    values.string(&bytes);
}

fn size(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).unwrap_or(u64::MAX)
}
