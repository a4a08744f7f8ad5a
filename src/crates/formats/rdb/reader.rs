//! `RdbReader`: reads an RDB file of any known version, record by record.
//!
//! Used by the server at startup and on import, and by the doctor. It holds one record or one part
//! of a value in memory at a time, and repairs nothing. The checksum, if present, is verified
//! before `next_record` reports the end of the file. A newer version is read as long as its records
//! are known, and must have a checksum.

use std::io::{Read, Seek};

use super::codes::{
    BLESSED_FIELD, VERSION_OF_KEY_METADATA, VERSION_OF_TEMPLATES, opcode, type_code,
};
use super::collection::{Collection, ItemReader};
use super::input::Input;
use super::module;
use super::part::{Part, Refused, ValueSink};
use super::salvage::{self, Salvaged};
use super::skip;
use super::template::{HASH_TEMPLATE, Templates};
use super::value::{self, Content, Dialect};
use super::writer::KeyAttributes;
use crate::error::FormatError;

/// A record of an RDB file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// An auxiliary field. Callers should ignore unknown names.
    Aux {
        /// Its name.
        name: Vec<u8>,
        /// Its value.
        value: Vec<u8>,
    },
    /// The keys that follow belong to this database (0 before the first such record).
    SelectDb(u64),
    /// How many keys follow in this database: a hint.
    ResizeDb {
        /// All keys.
        keys: u64,
        /// Keys that expire.
        expiring: u64,
    },
    /// How many keys a cluster slot has: a hint.
    SlotInfo {
        /// The slot.
        slot: u64,
        /// All keys.
        keys: u64,
        /// Keys that expire.
        expiring: u64,
    },
    /// The source of a function library.
    Function(Vec<u8>),
    /// A module's auxiliary data.
    ModuleAux {
        /// The module type's id.
        id: u64,
        /// 1 before the keys, 2 after them.
        when: u64,
        /// As in `Part::Module`.
        payload: Vec<u8>,
    },
    /// Describes data that the reader dropped, for logging.
    NotKept(&'static str),
    /// A key. Its value is skipped unless the caller reads it next.
    Key(KeyRecord),
}

/// A key and its metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRecord {
    /// Its name.
    pub key: Vec<u8>,
    /// When it expires, in Unix milliseconds.
    pub expires_at_ms: Option<i64>,
    /// The LRU idle time, in seconds.
    pub idle_seconds: Option<u64>,
    /// The logarithmic LFU counter.
    pub frequency: Option<u8>,
    /// Whether BLESS protects it from eviction (Redis 8.12).
    pub is_blessed: bool,
    /// The type code of its value.
    pub type_code: u8,
    /// Encoded per-key module metadata (Redis 8.6 and later). Usually empty.
    pub metadata: Vec<u8>,
}

impl KeyRecord {
    /// What a writer puts before the key.
    #[must_use]
    pub const fn attributes(&self) -> KeyAttributes {
        KeyAttributes {
            expires_at_ms: self.expires_at_ms,
            idle_seconds: self.idle_seconds,
            frequency: self.frequency,
            is_blessed: self.is_blessed,
        }
    }

    /// Whether the value has one of the encodings that Redis 7.0 gives to large collections.
    #[must_use]
    pub const fn is_unpacked_collection(&self) -> bool {
        use type_code::{HASH, QUICKLIST, SET, STREAM_2, ZSET};
        matches!(self.type_code, HASH | QUICKLIST | SET | STREAM_2 | ZSET)
    }

    /// Whether the value is a set in such an encoding.
    #[must_use]
    pub const fn is_unpacked_set(&self) -> bool {
        self.type_code == type_code::SET
    }

    /// Resets the record, keeping its allocations.
    fn clear(&mut self) {
        self.key.clear();
        self.metadata.clear();
        self.expires_at_ms = None;
        self.idle_seconds = None;
        self.frequency = None;
        self.is_blessed = false;
        self.type_code = 0;
    }
}

/// The result of `RdbReader::next_into`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// A key. Its value is skipped unless the caller reads it next.
    Key,
    /// Anything else.
    Other(Record),
    /// The end of the file, with no checksum mismatch.
    End,
}

/// The result of the checksum verification at the end of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    /// The computed checksum matches the trailer.
    Verified,
    /// The writer had checksums switched off, or the version has none.
    Absent,
    /// No checksum was computed, because of a `resume` or `seek`.
    NotCompared,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Records,
    /// A key was returned, and its value has not been read yet.
    Value {
        /// The value's type code. `at` is its file offset.
        code: u8,
        at: u64,
    },
    End(Checksum),
}

/// Reads an RDB file from any stream.
#[derive(Debug)]
pub struct RdbReader<R> {
    input: Input<R>,
    version: u32,
    dialect: Dialect,
    state: State,
    templates: Templates,
}

impl<R: Read> RdbReader<R> {
    /// Reads the header. `size` is the stream's length in bytes, if known. It bounds count hints.
    ///
    /// # Errors
    /// If the stream does not begin as an RDB file of a known version.
    pub fn new(stream: R, size: Option<u64>) -> Result<Self, FormatError> {
        Self::from_input(Input::new(stream, size))
    }

    /// Like `new`, for input that has been peeked at but not consumed.
    pub(crate) fn from_input(mut input: Input<R>) -> Result<Self, FormatError> {
        let magic: [u8; 9] = input.array()?;
        let not_rdb = || FormatError::Magic {
            found: String::from_utf8_lossy(&magic).into_owned(),
        };
        let (dialect, digits) = if let Some(digits) = magic.strip_prefix(b"REDIS") {
            (Dialect::Redis, digits)
        } else if let Some(digits) = magic.strip_prefix(b"VALKEY") {
            (Dialect::Valkey, digits)
        } else {
            return Err(not_rdb());
        };
        let version = parse_version(digits).ok_or_else(not_rdb)?;
        let known = (dialect.version_min()..=dialect.version_max()).contains(&version);
        if !known && !dialect.is_newer(version) {
            return Err(FormatError::Version { version });
        }
        Ok(Self {
            input,
            version,
            dialect,
            state: State::Records,
            templates: Templates::default(),
        })
    }

    /// Starts reading at a record boundary, after damage or a lost header. The stream must already
    /// be at offset `at`. No header is read, so the caller supplies `version` and `dialect`.
    pub fn resume(stream: R, size: Option<u64>, at: u64, version: u32, dialect: Dialect) -> Self {
        Self {
            input: Input::resume(stream, size, at),
            version,
            dialect,
            state: State::Records,
            templates: Templates::default(),
        }
    }

    /// The version that the header states.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Whether the version is later than those that the reader was tested with.
    #[must_use]
    pub fn is_newer(&self) -> bool {
        self.dialect.is_newer(self.version)
    }

    /// Whose type codes the file uses.
    #[must_use]
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// How many bytes were consumed.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.input.position()
    }

    /// Returns the next record, or `None` after the end marker and the checksum check.
    ///
    /// # Errors
    /// On an I/O error, or at the first malformed or unsupported byte. Reading cannot continue from
    /// that position.
    pub fn next_record(&mut self) -> Result<Option<Record>, FormatError> {
        let mut key = KeyRecord::default();
        Ok(match self.next_into(&mut key)? {
            Next::Key => Some(Record::Key(key)),
            Next::Other(record) => Some(record),
            Next::End => None,
        })
    }

    /// Like `next_record`, but overwrites `key`, which avoids one allocation per key.
    ///
    /// # Errors
    /// Same as `next_record`.
    pub fn next_into(&mut self, key: &mut KeyRecord) -> Result<Next, FormatError> {
        match self.state {
            State::Records => {}
            State::Value { .. } => {
                self.read_value(&mut |_: Part<'_>| Ok::<(), Refused>(()))?;
            }
            State::End(_) => return Ok(Next::End),
        }
        key.clear();
        loop {
            let code = self.input.byte()?;
            match code {
                opcode::EXPIRE_MS => key.expires_at_ms = Some(self.input.i64_le()?),
                opcode::EXPIRE_SECONDS => {
                    let seconds = i32::from_le_bytes(self.input.array()?);
                    key.expires_at_ms = Some(i64::from(seconds).saturating_mul(1000));
                }
                opcode::IDLE => key.idle_seconds = Some(self.input.length()?),
                opcode::FREQUENCY => key.frequency = Some(self.input.byte()?),
                opcode::BLESSED if self.has_blessed_keys() => key.is_blessed = true,
                opcode::END => {
                    self.state = State::End(self.read_end()?);
                    return Ok(Next::End);
                }
                opcode::KEY_META_OR_SLOT_IMPORT if self.dialect == Dialect::Redis => {
                    key.metadata = read_key_metadata(&mut self.input)?;
                    if key.metadata.is_empty() && self.version < VERSION_OF_KEY_METADATA {
                        return Err(self
                            .input
                            .corrupt("key metadata, which this RDB version does not support"));
                    }
                }
                // KeyDB writes fields of its own between a key's TTL and the key.
                opcode::AUX if *key != KeyRecord::default() => {
                    let name = self.input.owned_string()?;
                    if !is_of_keydb(&name) {
                        return Err(self
                            .input
                            .corrupt("a TTL, LRU or LFU record that no key follows"));
                    }
                    self.input.skip_string()?;
                }
                opcode::HASH_TEMPLATE..
                    if code != opcode::HASH_TEMPLATE || self.has_templates() =>
                {
                    if *key != KeyRecord::default() {
                        return Err(self
                            .input
                            .corrupt("a TTL, LRU or LFU record that no key follows"));
                    }
                    match self.read_other(code)? {
                        Record::Aux { name, .. } if name == BLESSED_FIELD => key.is_blessed = true,
                        other => return Ok(Next::Other(other)),
                    }
                }
                _ => {
                    let at = self.input.position().saturating_sub(1);
                    let named = self.input.string(&mut key.key);
                    // An unknown type may not be followed by a key name, so report the type.
                    named.map_err(|error| match error {
                        FormatError::Truncated { .. } | FormatError::Corrupt { .. }
                            if !self.knows_type(code) =>
                        {
                            unknown_type(code, at)
                        }
                        error => error,
                    })?;
                    key.type_code = code;
                    self.state = State::Value { code, at };
                    return Ok(Next::Key);
                }
            }
        }
    }

    /// Reads the value of the key that was just returned.
    ///
    /// # Errors
    /// Same as `next_record`, or if the sink rejects a part.
    ///
    /// # Panics
    /// If the last record was not a key, or its value was already read.
    pub fn read_value(&mut self, sink: &mut dyn ValueSink) -> Result<Content, FormatError> {
        let State::Value { code, at } = self.state else {
            panic!("read_value follows a key's record, once");
        };
        if !self.knows_type(code) {
            return Err(unknown_type(code, at));
        }
        let content = match type_code::has_template(code) {
            true => self.templates.read_hash(&mut self.input, code, sink)?,
            false => value::read(&mut self.input, self.dialect, code, sink)?,
        };
        self.state = State::Records;
        Ok(content)
    }

    /// Skips the value of the key that was just returned. Only lengths are decoded, so this finds
    /// the end of a value even if its content is damaged.
    ///
    /// # Errors
    /// Same as `next_record`.
    ///
    /// # Panics
    /// Same as `read_value`.
    pub fn pass_over_value(&mut self) -> Result<(), FormatError> {
        let State::Value { code, at } = self.state else {
            panic!("pass_over_value follows a key's record, once");
        };
        if !self.knows_type(code) {
            return Err(unknown_type(code, at));
        }
        if type_code::has_template(code) {
            return self.read_value(&mut |_: Part<'_>| Ok(())).map(drop);
        }
        skip::value(&mut self.input, self.dialect, code)?;
        self.state = State::Records;
        Ok(())
    }

    /// Recovers elements from the damaged collection of the key that was just returned: those that
    /// end by offset `until`, up to `bytes_max` bytes in total. The start of the next record is
    /// then unknown, so the caller must seek.
    ///
    /// # Panics
    /// Same as `read_value`.
    pub fn salvage_value(&mut self, until: u64, bytes_max: usize) -> Option<Salvaged> {
        let State::Value { code, .. } = self.state else {
            panic!("salvage_value follows a key's record, once");
        };
        self.state = State::Records;
        salvage::value(&mut self.input, code, until, bytes_max)
    }

    /// Reads up to the first item of the key that was just returned. `None` if its value is not a
    /// [`Collection`]. The caller must seek to the next record.
    pub fn begin_collection(&mut self) -> Option<Collection> {
        let State::Value { code, .. } = self.state else {
            return None;
        };
        let read = Collection::read(&mut self.input, self.dialect, code);
        read.ok().filter(|_| self.knows_type(code))
    }

    /// Reads items of `collection` from the present position on.
    pub fn items(&mut self, collection: Collection) -> ItemReader<'_, R> {
        let input = &mut self.input;
        ItemReader { input, collection }
    }

    /// The checksum result. `None` until `next_record` has reported the end of the file.
    #[must_use]
    pub fn checksum(&self) -> Option<Checksum> {
        match self.state {
            State::End(checksum) => Some(checksum),
            State::Records | State::Value { .. } => None,
        }
    }

    /// Returns the input, so that an AOF reader can continue after the preamble.
    pub(crate) fn into_input(self) -> Input<R> {
        self.input
    }

    fn has_templates(&self) -> bool {
        self.dialect == Dialect::Redis && self.version >= VERSION_OF_TEMPLATES
    }

    fn has_blessed_keys(&self) -> bool {
        self.dialect == Dialect::Redis && self.version > VERSION_OF_TEMPLATES
    }

    fn knows_type(&self, code: u8) -> bool {
        self.dialect.has_type(self.version, code)
    }

    fn read_end(&mut self) -> Result<Checksum, FormatError> {
        if self.version < 5 {
            return Ok(Checksum::Absent);
        }
        let computed = self.input.checksum();
        let at = self.input.position();
        match self.input.u64_le()? {
            _ if !self.input.sums() => Ok(Checksum::NotCompared),
            0 if self.is_newer() => Err(FormatError::Version {
                version: self.version,
            }),
            0 => Ok(Checksum::Absent),
            stored if stored == computed => Ok(Checksum::Verified),
            stored => Err(FormatError::Checksum {
                at,
                stored,
                computed,
            }),
        }
    }

    /// A record that is neither a key, nor part of one, nor the end.
    fn read_other(&mut self, code: u8) -> Result<Record, FormatError> {
        let input = &mut self.input;
        Ok(match code {
            opcode::AUX => Record::Aux {
                name: input.owned_string()?,
                value: input.owned_string()?,
            },
            opcode::HASH_TEMPLATE => Record::Aux {
                name: HASH_TEMPLATE.to_vec(),
                value: self.templates.define(input)?.to_string().into_bytes(),
            },
            opcode::SELECT_DB => Record::SelectDb(input.length()?),
            opcode::RESIZE_DB => Record::ResizeDb {
                keys: input.length()?,
                expiring: input.length()?,
            },
            opcode::SLOT_INFO => Record::SlotInfo {
                slot: input.length()?,
                keys: input.length()?,
                expiring: input.length()?,
            },
            opcode::FUNCTION => Record::Function(input.owned_string()?),
            opcode::FUNCTION_PRE_RELEASE => Record::Function(pre_release_function(input)?),
            opcode::MODULE_AUX => {
                let id = input.length()?;
                if input.length()? != super::codes::module_opcode::UNSIGNED {
                    return Err(
                        input.corrupt("module auxiliary data with an invalid `when` opcode")
                    );
                }
                Record::ModuleAux {
                    id,
                    when: input.length()?,
                    payload: module::read_values(input)?,
                }
            }
            opcode::KEY_META_OR_SLOT_IMPORT => {
                let _job = input.owned_string()?;
                let ranges = input.length()?;
                for _ in 0..ranges {
                    let _first_slot = input.length()?;
                    let _last_slot = input.length()?;
                }
                Record::NotKept("a slot import that was under way")
            }
            _ => {
                return Err(FormatError::Unsupported {
                    at: input.position(),
                    what: "opcode",
                    code,
                });
            }
        })
    }
}

impl<R: Read + Seek> RdbReader<R> {
    /// Seeks to the record boundary at offset `at`, even after an error. Disables checksum
    /// verification.
    ///
    /// # Errors
    /// If seeking the stream fails.
    pub fn seek(&mut self, at: u64) -> Result<(), FormatError> {
        self.state = State::Records;
        self.input.seek(at)
    }
}

fn is_of_keydb(aux_name: &[u8]) -> bool {
    aux_name == b"mvcc-tstamp" || aux_name.starts_with(b"keydb-")
}

fn unknown_type(code: u8, at: u64) -> FormatError {
    FormatError::Unsupported {
        at,
        // Servers number their types upwards and their opcodes downwards.
        what: if code < 232 { "type" } else { "opcode" },
        code,
    }
}

/// Reads per-key module metadata (Redis 8.6): a count, then a class and a module payload for each.
pub(super) fn read_key_metadata<R: Read>(input: &mut Input<R>) -> Result<Vec<u8>, FormatError> {
    let classes = input.length()?;
    let mut copy = Vec::new();
    for _ in 0..classes {
        copy.extend(input.array::<4>()?);
        copy.extend(module::read_values(input)?);
    }
    Ok(copy)
}

/// Reads a function library of a Redis 7.0 release candidate: name, engine, a flag, the description
/// if the flag is set, and code. Returns the code with name and engine in a shebang line.
fn pre_release_function<R: Read>(input: &mut Input<R>) -> Result<Vec<u8>, FormatError> {
    let (name, engine) = (input.owned_string()?, input.owned_string()?);
    if input.length()? != 0 {
        let _description = input.owned_string()?;
    }
    let code = input.owned_string()?;
    Ok([b"#!", &engine[..], b" name=", &name, b"\n", &code].concat())
}

fn parse_version(digits: &[u8]) -> Option<u32> {
    let text = std::str::from_utf8(digits).ok()?;
    let all_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    all_digits.then(|| text.parse().ok()).flatten()
}
