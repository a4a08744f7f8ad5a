//! Encodes and decodes the module payloads of `Part::Module` and `ValueWriter::module`. The engine
//! uses this for the types that Redis implements in modules.
//!
//! Values must be read in the order in which they were written. The reader returns `None` if the
//! next value has another type than requested, or is the end marker.

use super::codes::module_opcode;
use super::input::Input;
use super::output::{put_length, put_plain_string};

/// The largest version that fits into an id.
const VERSION_MAX: u16 = 1023;

/// The id of a module's type: nine characters of six bits each, and ten bits of version.
///
/// # Panics
/// If the name has a character other than A-Z, a-z, 0-9, `-` and `_`. Names should be constants.
#[must_use]
#[expect(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::as_conversions,
    reason = "evaluated at compile time, on names that are constants"
)]
pub const fn module_id(name: [u8; 9], version: u16) -> u64 {
    let mut id = 0;
    let mut at = 0;
    while at < name.len() {
        let character = name[at];
        let six_bits = match character {
            b'A'..=b'Z' => character - b'A',
            b'a'..=b'z' => character - b'a' + 26,
            b'0'..=b'9' => character - b'0' + 52,
            b'-' => 62,
            b'_' => 63,
            _ => panic!("the names of module types have other characters"),
        };
        id = id << 6 | six_bits as u64;
        at += 1;
    }
    id << 10 | version as u64
}

/// The version in the id of a module's type, if the type has this name.
///
/// # Panics
/// Same as [`module_id`].
#[must_use]
pub const fn module_version(id: u64, name: [u8; 9]) -> Option<u16> {
    let [.., high, low] = (id ^ module_id(name, 0)).to_be_bytes();
    let version = u16::from_be_bytes([high, low]);
    if module_id(name, version & VERSION_MAX) == id {
        Some(version)
    } else {
        None
    }
}

/// Builds a module payload.
#[derive(Debug, Default)]
pub struct ModuleWriter(Vec<u8>);

impl ModuleWriter {
    /// Appends an unsigned integer.
    pub fn unsigned(&mut self, value: u64) {
        put_length(&mut self.0, module_opcode::UNSIGNED);
        put_length(&mut self.0, value);
    }

    /// Appends a double.
    pub fn double(&mut self, value: f64) {
        put_length(&mut self.0, module_opcode::DOUBLE);
        self.0.extend(value.to_le_bytes());
    }

    /// Appends a byte string.
    pub fn string(&mut self, value: &[u8]) {
        put_length(&mut self.0, module_opcode::STRING);
        put_plain_string(&mut self.0, value);
    }

    /// Appends the end marker and returns the payload.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        put_length(&mut self.0, module_opcode::END);
        self.0
    }
}

/// One value of a payload whose layout is unknown.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Saved {
    Number(u64),
    Float,
    Text(Vec<u8>),
}

/// Reads the values of a module payload.
#[derive(Debug)]
pub struct ModuleReader<'a>(Input<&'a [u8]>);

impl<'a> ModuleReader<'a> {
    /// Creates a reader for the payload of a `Part::Module`.
    #[must_use]
    pub fn new(payload: &'a [u8]) -> Self {
        Self(Input::new(payload, u64::try_from(payload.len()).ok()))
    }

    fn expect(&mut self, code: u64) -> Option<()> {
        (self.0.length().ok()? == code).then_some(())
    }

    /// Reads an unsigned integer.
    pub fn unsigned(&mut self) -> Option<u64> {
        self.expect(module_opcode::UNSIGNED)?;
        self.0.length().ok()
    }

    /// Reads a double.
    pub fn double(&mut self) -> Option<f64> {
        self.expect(module_opcode::DOUBLE)?;
        self.0.f64_le().ok()
    }

    /// Reads a byte string.
    pub fn string(&mut self) -> Option<Vec<u8>> {
        self.expect(module_opcode::STRING)?;
        self.0.owned_string().ok()
    }

    /// The next value of any kind.
    pub(super) fn any(&mut self) -> Option<Saved> {
        match self.0.length().ok()? {
            module_opcode::SIGNED | module_opcode::UNSIGNED => {
                self.0.length().ok().map(Saved::Number)
            }
            module_opcode::FLOAT => self.0.array::<4>().ok().map(|_| Saved::Float),
            module_opcode::DOUBLE => self.0.array::<8>().ok().map(|_| Saved::Float),
            module_opcode::STRING => self.0.owned_string().ok().map(Saved::Text),
            _ => None,
        }
    }

    /// Reads the end marker, and checks that nothing follows it.
    pub fn finish(mut self) -> Option<()> {
        self.expect(module_opcode::END)?;
        self.0.at_end().ok()?.then_some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_module_payload_round_trips() {
        let mut writer = ModuleWriter::default();
        writer.unsigned(u64::MAX);
        writer.double(-0.5);
        writer.string(b"bytes");
        let row = writer.finish();
        let mut reader = ModuleReader::new(&row);
        assert_eq!(reader.unsigned(), Some(u64::MAX));
        assert_eq!(reader.double(), Some(-0.5));
        assert_eq!(reader.string(), Some(b"bytes".to_vec()));
        assert_eq!(reader.finish(), Some(()));
        assert_eq!(ModuleReader::new(&row).string(), None);
        for cut in 0..row.len() {
            let mut reader = ModuleReader::new(&row[..cut]);
            let whole = reader.unsigned().is_some()
                && reader.double().is_some()
                && reader.string().is_some()
                && reader.finish().is_some();
            assert!(!whole, "{cut}");
        }
    }

    #[test]
    fn a_module_id_encodes_name_and_version() {
        assert_eq!(module_id(*b"AAAAAAAAB", 1), 1 << 10 | 1);
        assert_eq!(module_id(*b"_________", 1023), u64::MAX);
        let id = module_id(*b"MBbloom--", 4);
        assert_eq!(module_version(id, *b"MBbloom--"), Some(4));
        assert_eq!(module_version(id, *b"MBbloomCF"), None);
    }
}
