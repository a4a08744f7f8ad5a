//! Parses KNN and VECTOR_RANGE, and the attributes that may follow them.

use std::num::NonZeroU64;

use super::scanner::Parser;
use super::{Node, Probe};
use crate::arguments::{is, parse, parse_float};
use crate::error::{SearchError, excerpt};
use crate::schema::FieldKind;
use crate::{text, value};

type IsValid = fn(&[u8]) -> bool;

/// These trade accuracy for speed in an approximate search. An exact scan satisfies any valid value.
const HINTS: [(&str, IsValid); 4] = [
    ("EF_RUNTIME", |it| parse::<NonZeroU64>(it).is_some()),
    ("BATCH_SIZE", |it| parse::<NonZeroU64>(it).is_some()),
    ("EPSILON", |it| parse_float(it).is_some_and(|it| it > 0.0)),
    ("HYBRID_POLICY", |it| {
        is(it, "BATCHES") || is(it, "ADHOC_BF")
    }),
];

impl Parser<'_> {
    /// `=>[KNN count @field $vector AS name]`, if it follows. Returns the probe and the count.
    pub(super) fn nearest(&mut self) -> Result<Option<(usize, usize)>, SearchError> {
        if !self.accept_all(&["=>", "[", "KNN"]) {
            return Ok(None);
        }
        let count = parse(self.operand()?).ok_or(SearchError::BadValue("KNN"))?;
        self.expect("@")?;
        let field = self.field()?;
        let probe = self.probe(field)?;
        while !self.accept("]") {
            let name = self.word()?;
            self.vector_option(probe, &name)?;
        }
        self.attributes(Some(probe))?;
        let default_name = [b"__", &self.schema.fields[field].name[..], b"_score"].concat();
        self.probes[probe].name.get_or_insert(default_name);
        Ok(Some((probe, count)))
    }

    /// What follows `@field:[VECTOR_RANGE`.
    pub(super) fn vector_range(&mut self, field: usize) -> Result<Node, SearchError> {
        let radius = parse_float(self.operand()?).filter(|&it| it >= 0.0);
        let radius = radius.ok_or(SearchError::BadValue("VECTOR_RANGE"))? as f32;
        let probe = self.probe(field)?;
        self.expect("]")?;
        Ok(Node::Near { probe, radius })
    }

    /// `=>{$name: value; ...}`, if it follows. Only a vector query may have any.
    pub(super) fn attributes(&mut self, probe: Option<usize>) -> Result<(), SearchError> {
        if !self.accept_all(&["=>", "{"]) {
            return Ok(());
        }
        while !self.accept("}") {
            self.expect("$")?;
            let name = self.word()?;
            self.expect(":")?;
            let probe = probe.ok_or_else(|| unsupported(&name))?;
            self.vector_option(probe, &name)?;
            self.accept(";");
        }
        Ok(())
    }

    /// Reads `$vector`, and returns the position of the new probe.
    fn probe(&mut self, field: usize) -> Result<usize, SearchError> {
        let FieldKind::Vector(options) = &self.schema.fields[field].kind else {
            return Err(self.schema.fields[field].lacks("VECTOR"));
        };
        self.expect("$")?;
        let blob = self.parameter()?;
        if !value::is_vector(blob, options.dimensions) {
            return Err(SearchError::BadVector(options.dimensions));
        }
        let mut vector: Vec<f32> = value::components(blob).collect();
        options.metric.prepare(&mut vector);
        self.probes.push(Probe {
            field,
            vector,
            name: None,
        });
        Ok(self.probes.len() - 1)
    }

    fn vector_option(&mut self, probe: usize, option: &[u8]) -> Result<(), SearchError> {
        let value = text::unescape(self.operand()?);
        if let Some((hint, is_valid)) = HINTS.iter().find(|it| is(option, it.0)) {
            return is_valid(&value).ok_or(SearchError::BadValue(hint));
        }
        if !is(option, "AS") && !is(option, "YIELD_DISTANCE_AS") {
            return Err(unsupported(option));
        }
        self.budget.spend(self.probes.len())?;
        let is_used = self
            .probes
            .iter()
            .any(|it| it.name.as_ref() == Some(&value));
        if is_used || self.schema.position(&value).is_some() {
            return Err(SearchError::NameTaken(excerpt(&value)));
        }
        self.probes[probe].name = Some(value);
        Ok(())
    }
}

fn unsupported(name: &[u8]) -> SearchError {
    SearchError::unsupported("the query attribute", name)
}
