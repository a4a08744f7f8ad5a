//! Parses the arguments of FT.CREATE. They are also the stored form of an index, so whatever a
//! release has accepted must keep its meaning.

use std::collections::BTreeSet;

use super::{Field, FieldKind, Flag, KeyType, Metric, Schema, VectorOptions};
use crate::arguments::{Arguments, is};
use crate::error::{SearchError, excerpt};
use crate::text;

const UNSUPPORTED: &[&str] = &[
    "FILTER",
    "LANGUAGE_FIELD",
    "SCORE_FIELD",
    "PAYLOAD_FIELD",
    "MAXTEXTFIELDS",
    "TEMPORARY",
    "NOOFFSETS",
    "NOHL",
    "NOFIELDS",
    "NOFREQS",
    "SKIPINITIALSCAN",
    "INDEXALL",
    "ASYNC",
];

const HNSW_DEFAULTS: [(&str, usize); 3] = [("M", 16), ("ef_construction", 200), ("ef_runtime", 10)];

impl Schema {
    /// Parses the arguments that follow the name of the index.
    ///
    /// # Errors
    /// They are malformed, or ask for something that is not supported.
    pub fn parse(words: &[&[u8]]) -> Result<Self, SearchError> {
        let mut args = Arguments(words);
        let mut schema = Self {
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            stopwords: None,
            fields: Vec::new(),
        };
        while !args.is_done() && !args.accept("SCHEMA") {
            schema.read_option(&mut args)?;
        }
        if schema.prefixes.is_empty() {
            schema.prefixes.push(Vec::new());
        }
        let mut names = BTreeSet::new();
        while !args.is_done() || schema.fields.is_empty() {
            if let [one, other, rest @ ..] = args.0
                && is(one, "SCHEMA")
                && is(other, "ADD")
            {
                // This keeps a field that is named like an option, such as `weight`, apart from the last.
                args.0 = rest;
            }
            let field = read_field(&mut args, schema.key_type)?;
            if !names.insert(field.name.clone()) {
                return Err(SearchError::DuplicateField(excerpt(&field.name)));
            }
            schema.fields.push(field);
        }
        Ok(schema)
    }

    fn read_option(&mut self, args: &mut Arguments<'_>) -> Result<(), SearchError> {
        if args.accept("ON") {
            let types = [KeyType::Hash, KeyType::Json].map(|it| (it.name(), it));
            self.key_type = args.choice("ON", &types)?;
        } else if args.accept("PREFIX") {
            self.prefixes = args.list("PREFIX")?.iter().map(|it| it.to_vec()).collect();
        } else if args.accept("STOPWORDS") {
            let words = args.list("STOPWORDS")?.iter();
            self.stopwords = Some(words.map(|it| text::lowercase(it).into_owned()).collect());
        } else if args.accept("LANGUAGE") {
            args.choice("LANGUAGE", &[("english", ())])?;
        } else if !args.accept("SCORE") {
            return Err(args.refusal(UNSUPPORTED));
        } else if args.number::<f64>("SCORE")? != 1.0 {
            return Err(SearchError::Unsupported("a SCORE other than 1".into()));
        }
        Ok(())
    }
}

fn read_field(args: &mut Arguments<'_>, key_type: KeyType) -> Result<Field, SearchError> {
    let identifier = args.value("SCHEMA")?;
    let name = match args.accept("AS") {
        true => args.value("AS")?,
        false => identifier,
    };
    let mut kind = read_kind(args, key_type)?;
    let mut flags = BTreeSet::new();
    loop {
        match &mut kind {
            FieldKind::Tag { separator } if args.accept("SEPARATOR") => {
                let &[byte] = args.value("SEPARATOR")? else {
                    return Err(SearchError::BadValue("SEPARATOR"));
                };
                *separator = Some(byte);
            }
            FieldKind::Text { weight } if args.accept("WEIGHT") => {
                *weight = args.number("WEIGHT")?;
                if !(0.0..=f64::from(f32::MAX)).contains(weight) {
                    return Err(SearchError::BadValue("WEIGHT"));
                }
            }
            FieldKind::Text { .. } if args.accept("PHONETIC") => {
                return Err(SearchError::Unsupported("PHONETIC".into()));
            }
            kind => {
                let Some(&flag) = flags_of(kind).iter().find(|it| args.accept(it.name())) else {
                    break;
                };
                flags.insert(flag);
            }
        }
    }
    Ok(Field {
        identifier: identifier.to_vec(),
        name: name.to_vec(),
        kind,
        flags,
    })
}

fn read_kind(args: &mut Arguments<'_>, key_type: KeyType) -> Result<FieldKind, SearchError> {
    let word = args.value("the type of a field")?;
    Ok(match &word.to_ascii_uppercase()[..] {
        b"TAG" => FieldKind::Tag {
            separator: (key_type == KeyType::Hash).then_some(b','),
        },
        b"TEXT" => FieldKind::Text { weight: 1.0 },
        b"NUMERIC" => FieldKind::Numeric,
        b"VECTOR" => FieldKind::Vector(read_vector_options(args)?),
        _ => return Err(SearchError::unsupported("the field type", word)),
    })
}

const fn flags_of(kind: &FieldKind) -> &'static [Flag] {
    use Flag::*;
    match kind {
        FieldKind::Tag { .. } => &[
            CaseSensitive,
            Sortable,
            Unnormalized,
            NoIndex,
            SuffixTrie,
            IndexEmpty,
            IndexMissing,
        ],
        FieldKind::Text { .. } => &[
            NoStem,
            Sortable,
            Unnormalized,
            NoIndex,
            SuffixTrie,
            IndexEmpty,
            IndexMissing,
        ],
        FieldKind::Numeric => &[Sortable, Unnormalized, NoIndex, IndexMissing],
        FieldKind::Vector(_) => &[IndexMissing],
    }
}

fn read_vector_options(args: &mut Arguments<'_>) -> Result<VectorOptions, SearchError> {
    let algorithms = [("FLAT", &[][..]), ("HNSW", &HNSW_DEFAULTS[..])];
    let (algorithm, defaults) = args.choice("VECTOR", &algorithms.map(|it| (it.0, it)))?;
    let mut args = Arguments(args.list("VECTOR")?);
    let mut tuning = defaults.to_vec();
    let (mut data_type, mut dimensions, mut metric) = (None, None, None);
    while !args.is_done() {
        if args.accept("TYPE") {
            data_type = Some(args.choice("TYPE", &[("FLOAT32", "FLOAT32")])?);
        } else if args.accept("DIM") {
            dimensions = Some(args.number::<u32>("DIM")? as usize).filter(|&it| it > 0);
        } else if args.accept("DISTANCE_METRIC") {
            let metrics = [Metric::L2, Metric::InnerProduct, Metric::Cosine];
            metric = Some(args.choice("DISTANCE_METRIC", &metrics.map(|it| (it.name(), it)))?);
        } else if let Some((name, value)) = tuning.iter_mut().find(|it| args.accept(it.0)) {
            *value = args.number(name)?;
        } else {
            skip_hint(&mut args)?;
        }
    }
    data_type.ok_or(SearchError::BadValue("TYPE"))?;
    Ok(VectorOptions {
        algorithm,
        dimensions: dimensions.ok_or(SearchError::BadValue("DIM"))?,
        metric: metric.ok_or(SearchError::BadValue("DISTANCE_METRIC"))?,
        tuning,
    })
}

/// Checks an option that an exact scan does not need.
fn skip_hint(args: &mut Arguments<'_>) -> Result<(), SearchError> {
    if let Some(hint) = ["INITIAL_CAP", "BLOCK_SIZE"]
        .iter()
        .find(|it| args.accept(it))
    {
        args.number::<u64>(hint).map(drop)
    } else if !args.accept("EPSILON") {
        Err(args.refusal(&[]))
    } else if args.number::<f64>("EPSILON")? >= 0.0 {
        Ok(())
    } else {
        Err(SearchError::BadValue("EPSILON"))
    }
}
