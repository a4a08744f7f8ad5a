//! Reads the arguments of the search commands. An error names the option that it concerns.

use std::str::FromStr;

use crate::error::{SearchError, excerpt};

/// The arguments that have not been read yet.
pub(crate) struct Arguments<'a>(pub(crate) &'a [&'a [u8]]);

impl<'a> Arguments<'a> {
    pub(crate) const fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    /// Consumes the next argument if it is `keyword`.
    pub(crate) fn accept(&mut self, keyword: &str) -> bool {
        let is_next = self.0.first().is_some_and(|word| is(word, keyword));
        self.0 = &self.0[usize::from(is_next)..];
        is_next
    }

    pub(crate) fn value(&mut self, option: &'static str) -> Result<&'a [u8], SearchError> {
        let first = self.0.split_off_first().copied();
        first.ok_or(SearchError::BadValue(option))
    }

    pub(crate) fn number<T: FromStr>(&mut self, option: &'static str) -> Result<T, SearchError> {
        parse(self.value(option)?).ok_or(SearchError::BadValue(option))
    }

    /// A count, and then that many arguments.
    pub(crate) fn list(&mut self, option: &'static str) -> Result<&'a [&'a [u8]], SearchError> {
        let count: usize = self.number(option)?;
        let list = self.0.split_off(..count);
        list.ok_or(SearchError::BadValue(option))
    }

    /// The value of an option, which must be among the supported ones.
    pub(crate) fn choice<T: Copy>(
        &mut self,
        option: &'static str,
        supported: &[(&str, T)],
    ) -> Result<T, SearchError> {
        let value = self.value(option)?;
        let found = supported.iter().find(|(name, _)| is(value, name));
        let found = found.ok_or_else(|| SearchError::unsupported(option, value))?;
        Ok(found.1)
    }

    /// The error for the next argument. `unsupported` lists what Redis accepts in its place.
    pub(crate) fn refusal(&self, unsupported: &[&str]) -> SearchError {
        let word = self.0.first().copied().unwrap_or_default();
        match unsupported.iter().find(|name| is(word, name)) {
            Some(name) => SearchError::Unsupported((*name).to_owned()),
            None => SearchError::UnknownArgument(excerpt(word)),
        }
    }
}

pub(crate) fn is(word: &[u8], keyword: &str) -> bool {
    word.eq_ignore_ascii_case(keyword.as_bytes())
}

pub(crate) fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// Parses a number or an infinity.
pub(crate) fn parse_float(text: &[u8]) -> Option<f64> {
    parse(text).filter(|number: &f64| !number.is_nan())
}
