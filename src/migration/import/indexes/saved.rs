//! Reads the index definitions that RediSearch saves in RDB data, as the commands that create them.
//! Unsupported options become arguments too, so that FT.CREATE alone decides what it can hold.

use std::ops::RangeInclusive;

use holdfast_formats::rdb::{ModuleReader, module_version};

use super::Words;

/// The known encodings, from RediSearch 2.0 on. The constants below name what each has changed.
const VERSIONS: RangeInclusive<u16> = 17..=27;
const WITH_PATHS: u16 = 18;
const WITH_VECTOR_BYTES: u16 = 20;
const WITH_MULTI_VECTORS: u16 = 21;
const WITH_COORDINATE_SYSTEM: u16 = 23;
const WITH_INDEXALL: u16 = 24;
const WITHOUT_CAPACITY: u16 = 25;
const WITH_RERANK: u16 = 27;

const INDEX_OPTIONS: &[(u64, &str)] = &[
    (0x1, "NOOFFSETS"),
    (0x2, "NOFIELDS"),
    (0x10, "NOFREQS"),
    (0x40, "NOHL"),
    (0x80, "MAXTEXTFIELDS"),
    (0x200, "TEMPORARY"),
    (0x800, "ASYNC"),
    (0x1000, "SKIPINITIALSCAN"),
];
/// The options that start with NO clear these bits.
const DEFAULT_FLAGS: u64 = 0x53;
const HAS_STOPWORDS: u64 = 0x8;
const HAS_SYNONYMS: u64 = 0x100;
/// The bits without a name here only repeat what the fields say.
const KNOWN_INDEX_FLAGS: u64 = 0xf_dfff;

const FIELD_OPTIONS: &[(u64, &str)] = &[
    (0x2, "NOSTEM"),
    (0x8, "PHONETIC"),
    (0x40, "WITHSUFFIXTRIE"),
    (0x100, "INDEXEMPTY"),
    (0x200, "INDEXMISSING"),
    (0x1, "SORTABLE"),
    (0x20, "UNF"),
    (0x4, "NOINDEX"),
];
/// Those, and one that follows from the field's path.
const KNOWN_FIELD_FLAGS: u64 = 0x3ef;
/// CASESENSITIVE, and two that no option changes.
const KNOWN_TAG_FLAGS: u64 = 0x7;

const FLAT: u64 = 0;
const HNSW: u64 = 1;
/// A write buffer in front of another algorithm.
const TIERED: u64 = 2;
const SVS: u64 = 3;
const VECTOR_TYPES: &[&str] = &["FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"];

/// One index of the source.
pub(crate) struct SavedIndex {
    pub(crate) name: Vec<u8>,
    /// The commands that create it and its aliases, or why there are none.
    pub(crate) commands: Result<Vec<Words>, &'static str>,
}

impl SavedIndex {
    /// The encoding, if this is the id of RediSearch's indexes.
    pub(crate) const fn version(id: u64) -> Option<u16> {
        module_version(id, *b"ft_index0")
    }

    /// Reads an auxiliary record. `None` unless all of it has the layout of a known version.
    pub(crate) fn read_all(version: u16, payload: &[u8]) -> Option<Vec<Self>> {
        let mut decoder = Decoder {
            input: ModuleReader::new(payload),
            version: Some(version).filter(|it| VERSIONS.contains(it))?,
            words: Vec::new(),
            obstacle: None,
        };
        let indexes = decoder.list(Decoder::index)?;
        decoder.input.finish().map(|()| indexes)
    }
}

struct Decoder<'a> {
    input: ModuleReader<'a>,
    version: u16,
    /// The arguments of the current index so far.
    words: Words,
    /// What the current index has that arguments cannot express.
    obstacle: Option<&'static str>,
}

impl Decoder<'_> {
    fn index(&mut self) -> Option<SavedIndex> {
        let name = self.text()?;
        let flags = self.flags(KNOWN_INDEX_FLAGS)?;
        self.push("SCHEMA");
        self.list(Self::field)?;
        let start = vec![b"FT._CREATEIFNX".to_vec(), name.clone()];
        let schema = std::mem::replace(&mut self.words, start);
        self.push_options(flags ^ DEFAULT_FLAGS, INDEX_OPTIONS);
        self.rule()?;
        if flags & HAS_STOPWORDS != 0 {
            let stopwords = self.list(|it| it.input.string())?;
            self.push_list("STOPWORDS", stopwords);
        }
        if flags & HAS_SYNONYMS != 0 {
            self.list(|it| it.text().and_then(|_| it.list(Self::text)))?;
            self.obstacle = Some(super::SYNONYMS);
        }
        let _timeout = self.input.unsigned()?;
        let mut commands = vec![[std::mem::take(&mut self.words), schema].concat()];
        for alias in self.list(Self::text)? {
            commands.push(vec![b"FT.ALIASADD".to_vec(), alias, name.clone()]);
        }
        let commands = self.obstacle.take().map_or(Ok(commands), Err);
        Some(SavedIndex { name, commands })
    }

    /// Reads which keys the index covers, and their defaults.
    fn rule(&mut self) -> Option<()> {
        let key_type = self.text()?;
        self.push("ON").push(key_type);
        let prefixes = self.list(Self::text)?;
        self.push_list("PREFIX", prefixes);
        for option in ["FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"] {
            if self.input.unsigned()? != 0 {
                let value = self.text()?;
                self.push(option).push(value);
            }
        }
        let score = self.input.double()?;
        self.push("SCORE").push(score.to_string());
        if self.input.unsigned()? != 0 {
            self.obstacle = Some("a LANGUAGE other than English is not supported");
        }
        if self.number_since(WITH_INDEXALL)? != 0 {
            self.push("INDEXALL").push("ENABLE");
        }
        Some(())
    }

    fn field(&mut self) -> Option<()> {
        let name = self.text()?;
        if self.number_since(WITH_PATHS)? != 0 {
            let path = self.text()?;
            self.push(path).push("AS");
        }
        self.push(name);
        let (kind, flags) = (self.input.unsigned()?, self.flags(KNOWN_FIELD_FLAGS)?);
        let _sort_position = self.input.unsigned()?;
        match kind {
            0x1 => {
                let (_id, weight) = (self.input.unsigned()?, self.input.double()?);
                self.push("TEXT").push("WEIGHT").push(weight.to_string())
            }
            0x2 => self.push("NUMERIC"),
            0x4 => self.push("GEO"),
            0x8 => self.tag()?,
            0x10 => self.vector()?,
            0x20 => {
                self.number_since(WITH_COORDINATE_SYSTEM)?;
                self.push("GEOSHAPE")
            }
            _ => return None,
        }
        .push_options(flags, FIELD_OPTIONS);
        Some(())
    }

    fn tag(&mut self) -> Option<&mut Self> {
        let (flags, separator) = (self.flags(KNOWN_TAG_FLAGS)?, self.input.string()?);
        self.push("TAG");
        if separator != b"\0" {
            self.push("SEPARATOR").push(separator);
        }
        self.push_options(flags, &[(0x1, "CASESENSITIVE")]);
        Some(self)
    }

    fn vector(&mut self) -> Option<&mut Self> {
        self.number_since(WITH_VECTOR_BYTES)?;
        let mut algorithm = self.input.unsigned()?;
        if algorithm == TIERED {
            algorithm = self.input.unsigned()?;
            let _threshold = self.input.unsigned()?;
        }
        let mut options = vec![
            ("TYPE", self.choice(VECTOR_TYPES)?),
            ("DIM", self.input.unsigned()?.to_string()),
            ("DISTANCE_METRIC", self.choice(&["L2", "IP", "COSINE"])?),
        ];
        // This follows from the field's path.
        self.number_since(WITH_MULTI_VECTORS)?;
        let has_capacity = self.version < WITHOUT_CAPACITY;
        let (name, numbers) = match (algorithm, has_capacity) {
            (FLAT, true) => ("FLAT", "INITIAL_CAP BLOCK_SIZE"),
            (FLAT, false) => ("FLAT", ""),
            (HNSW, true) => ("HNSW", "INITIAL_CAP M EF_CONSTRUCTION EF_RUNTIME"),
            (HNSW, false) => ("HNSW", "M EF_CONSTRUCTION EF_RUNTIME"),
            (SVS, false) => (
                "SVS-VAMANA",
                "COMPRESSION GRAPH_MAX_DEGREE CONSTRUCTION_WINDOW_SIZE REDUCE SEARCH_WINDOW_SIZE",
            ),
            _ => return None,
        };
        for option in numbers.split_whitespace() {
            options.push((option, self.input.unsigned()?.to_string()));
        }
        if algorithm != FLAT && !has_capacity {
            options.push(("EPSILON", self.input.double()?.to_string()));
        }
        if algorithm == HNSW {
            self.number_since(WITH_RERANK)?;
        }
        let words = options
            .into_iter()
            .flat_map(|(option, value)| [option.into(), value.into_bytes()]);
        self.push("VECTOR").push_list(name, words.collect());
        Some(self)
    }

    fn list<T>(&mut self, read: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.input.unsigned()?).map(|_| read(self)).collect()
    }

    /// Reads a string that was saved with its terminator.
    fn text(&mut self) -> Option<Vec<u8>> {
        let mut text = self.input.string()?;
        (text.pop()? == 0).then_some(text)
    }

    fn flags(&mut self, known: u64) -> Option<u64> {
        let flags = self.input.unsigned()?;
        if flags & !known != 0 {
            self.obstacle = Some("it has an unknown option");
        }
        Some(flags)
    }

    fn choice(&mut self, names: &[&str]) -> Option<String> {
        let number = usize::try_from(self.input.unsigned()?).ok()?;
        Some(
            names
                .get(number)
                .map_or_else(|| number.to_string(), |&name| name.to_owned()),
        )
    }

    /// Reads a number that earlier versions lack, where it is 0.
    fn number_since(&mut self, version: u16) -> Option<u64> {
        match self.version >= version {
            true => self.input.unsigned(),
            false => Some(0),
        }
    }

    fn push(&mut self, word: impl Into<Vec<u8>>) -> &mut Self {
        self.words.push(word.into());
        self
    }

    fn push_list(&mut self, keyword: &str, words: Words) {
        self.push(keyword).push(words.len().to_string());
        self.words.extend(words);
    }

    fn push_options(&mut self, flags: u64, options: &[(u64, &str)]) {
        for &(_, option) in options.iter().filter(|(bit, _)| flags & bit != 0) {
            self.push(option);
        }
    }
}
