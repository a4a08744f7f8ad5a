//! The options that SCAN, HSCAN, SSCAN and ZSCAN share: cursor, MATCH, COUNT.

use holdfast_resp::Reply;

use crate::args::Args;
use crate::context::ReadContext;
use crate::error::{CommandError, DataError};
use crate::keyspace::Keyspace;
use crate::number::parse_i64;
use crate::pattern;

const COUNT_DEFAULT: usize = 10;

/// The cursor, MATCH pattern and COUNT of a scan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScanOptions<'a> {
    /// The cursor position to resume from.
    pub(crate) from: u64,
    /// About how many elements to visit.
    pub(crate) count: usize,
    pattern: Option<&'a [u8]>,
}

impl<'a> ScanOptions<'a> {
    /// The first position, without options.
    pub(crate) const START: Self = Self {
        from: 0,
        count: COUNT_DEFAULT,
        pattern: None,
    };

    /// Reads the cursor.
    pub(crate) fn cursor(keyspace: &Keyspace, args: &mut Args<'a>) -> Result<Self, CommandError> {
        let text = std::str::from_utf8(args.next()?).map_err(|_| CommandError::InvalidCursor)?;
        let is_eight = keyspace.compatibility().is_eight();
        // Redis 8.8 refuses negative integers, and gives all other text to `strtoull`.
        if is_eight && (text.is_empty() || parse_i64(text.as_bytes()).is_some_and(i64::is_negative))
        {
            return Err(CommandError::InvalidCursor);
        }
        let digits = if is_eight {
            text.trim_ascii_start()
        } else {
            text
        };
        // Clients that keep a cursor in a signed number send large ones as negative.
        let from = match digits.strip_prefix('-') {
            Some(digits) => digits.parse().map(u64::wrapping_neg),
            None if text.is_empty() => Ok(0),
            None => digits.parse(),
        };
        Ok(Self {
            from: from.map_err(|_| CommandError::InvalidCursor)?,
            ..Self::START
        })
    }

    /// Parses MATCH or COUNT. Returns whether one was next.
    pub(crate) fn accept(&mut self, args: &mut Args<'a>) -> Result<bool, CommandError> {
        if args.remaining() >= 2 && args.accept("COUNT") {
            let count = args.next_i64()?;
            if count < 1 {
                return Err(CommandError::Syntax);
            }
            self.count = usize::try_from(count).unwrap_or(usize::MAX);
            return Ok(true);
        }
        if args.remaining() >= 2 && args.accept("MATCH") {
            // `*` matches everything, so skip matching.
            self.pattern = Some(args.next()?).filter(|pattern| *pattern != b"*");
            return Ok(true);
        }
        Ok(false)
    }

    /// Parses the remaining arguments, allowing only MATCH and COUNT.
    pub(crate) fn rest(
        mut self,
        context: &ReadContext<'_>,
        args: &mut Args<'a>,
    ) -> Result<Self, CommandError> {
        while !args.is_done() {
            if !self.accept(args)? {
                return Err(unknown(context, args));
            }
        }
        Ok(self)
    }

    /// The pattern of MATCH, unless everything matches.
    pub(crate) const fn pattern(&self) -> Option<&'a [u8]> {
        self.pattern
    }

    /// Whether an element passes the MATCH filter.
    pub(crate) fn shows(&self, text: &[u8]) -> bool {
        self.pattern
            .is_none_or(|pattern| pattern::matches(pattern, text))
    }
}

/// The error for an unrecognized next argument.
pub(crate) fn unknown(context: &ReadContext<'_>, args: &Args<'_>) -> CommandError {
    if context.keyspace.compatibility().is_eight() && args.next_is("NOVALUES") {
        DataError::NoValuesOutsideHscan.into()
    } else {
        CommandError::Syntax
    }
}

/// Replies with the next cursor and the elements found.
pub(crate) fn write(reply: &mut Reply, next: Option<u64>, found: &[Vec<u8>]) {
    reply.array(2);
    reply.bulk_display(next.unwrap_or(0));
    reply.array(found.len());
    for text in found {
        reply.bulk(text);
    }
}
