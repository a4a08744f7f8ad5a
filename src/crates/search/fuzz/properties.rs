//! What must hold for any input. The fuzz targets and `tests/queries.rs` share it.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use holdfast_search::{
    Budget, DocumentKey, Found, Index, Limits, Request, Scalar, Schema, SearchError,
};

const SCHEMA: &str = "SCHEMA t TAG INDEXMISSING INDEXEMPTY n NUMERIC x TEXT y TEXT NOSTEM WEIGHT 2 SORTABLE \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

/// An index of five fields. The vector of a document is its number.
pub(crate) struct Sample {
    schema: Schema,
    pub(crate) index: Index,
    pub(crate) limits: Limits,
}

impl Sample {
    pub(crate) fn empty() -> Self {
        let schema = Schema::parse(&words(SCHEMA.as_bytes())).expect("a valid schema");
        Self {
            index: Index::new(schema.clone()),
            schema,
            limits: Limits::default(),
        }
    }

    pub(crate) fn filled() -> Self {
        let mut sample = Self::empty();
        sample.put("a", ["Red, big cat", "1", "the red fox runs", "dogs"]);
        sample.put("b", ["red,a@b.c", "2.5", "fox, red and running", "dog"]);
        sample.put("c", ["", "-3", "run user\\.7", "fox"]);
        sample.put("d", ["-", "-", "Été", "-"]);
        sample
    }

    /// `-` stands for a missing value.
    pub(crate) fn put(&mut self, name: &str, values: [&str; 4]) {
        self.index.put(
            key(name),
            None,
            &mut |position, value| match values.get(position) {
                Some(&"-") => {}
                Some(text) => value.push(Scalar::Untyped(text.as_bytes())),
                None => value.push(values[1].parse().map_or(Scalar::Null, Scalar::Number)),
            },
        );
    }

    /// The parameters are the vector `$p`, which is 2, the number `$k` and the word `$w`.
    pub(crate) fn search(&self, query: &[u8], options: &str) -> Result<Found<'_>, SearchError> {
        let parameters = words(b"PARAMS 6 p \0\0\0\x40 k 2 w RED");
        let line = [vec![query], parameters, words(options.as_bytes())].concat();
        let mut budget = Budget::new(self.limits);
        let request = Request::parse(&line, &self.schema, &mut budget)?;
        self.index.search(&request, &mut budget)
    }
}

pub(crate) fn key(name: &str) -> DocumentKey<'_> {
    DocumentKey::new(
        name.as_bytes(),
        BuildHasherDefault::<DefaultHasher>::new().hash_one(name),
    )
}

pub(crate) fn words(line: &[u8]) -> Vec<&[u8]> {
    line.split(|&byte| byte == b' ')
        .filter(|word| !word.is_empty())
        .collect()
}

/// Nothing panics, and an error is one line.
pub(crate) fn a_query_and_its_negation_split_the_documents(query: &[u8]) {
    let sample = Sample::filled();
    for options in ["DIALECT 1 WITHSCORES", "DIALECT 2 SORTBY x"] {
        let negation = [b"-(", query, b")"].concat();
        match (
            sample.search(query, options),
            sample.search(&negation, options),
        ) {
            (Ok(found), Ok(others)) => {
                let mut keys: Vec<_> = found
                    .hits
                    .iter()
                    .chain(&others.hits)
                    .map(|it| it.key)
                    .collect();
                keys.sort_unstable();
                // A query of stopwords has no condition to negate.
                assert!(keys.is_empty() || keys.concat() == b"abcd", "{keys:?}");
                assert!(found.hits.iter().all(|it| it.score.is_finite()));
            }
            (Err(error), _) | (_, Err(error)) => assert!(!error.to_string().contains(['\r', '\n'])),
        }
    }
}

/// The arguments also serve as values.
pub(crate) fn any_schema_takes_any_value(line: &[u8]) {
    let Ok(mut index) = Schema::parse(&words(line)).map(Index::new) else {
        return;
    };
    for word in words(line) {
        index.put(key("a"), None, &mut |_, value| {
            value.push(Scalar::Untyped(word));
        });
        assert_eq!(index.documents_count() + index.failures().len(), 1);
    }
    index.remove(key("a"));
    assert_eq!(index.documents_count() + index.failures().len(), 0);
}
