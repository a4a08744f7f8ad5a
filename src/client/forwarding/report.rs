//! The leader's report of the calls that it made for a forwarded client. With it, INFO, SLOWLOG and
//! LATENCY on a follower cover that node's clients wherever their commands ran. A report precedes
//! the reply of its command.

/// The maximum length of a reported error code.
const CODE_BYTES_MAX: usize = 64;

/// The names of entries that count key lookups, in place of nanoseconds. They name no command.
pub(super) const HITS: &str = "+";
pub(super) const MISSES: &str = "-";

/// One call in a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedCall<'a> {
    /// The command's full name. Empty if there is only an error to count.
    pub(crate) name: &'a str,
    /// The execution time.
    pub(crate) nanos: u64,
    pub(crate) how: CallFlags,
    /// The error code to count, or empty.
    pub(crate) error: &'a str,
}

/// How a command ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallFlags {
    /// A script called it.
    pub(crate) in_script: bool,
    /// It replied with an error.
    pub(crate) failed: bool,
    /// It was rejected before execution.
    pub(crate) rejected: bool,
}

impl ReportedCall<'_> {
    /// The keyspace hits and misses that this entry stands for.
    pub(crate) fn lookups(&self) -> (u64, u64) {
        match self.name {
            HITS => (self.nanos, 0),
            MISSES => (0, self.nanos),
            _ => (0, 0),
        }
    }

    /// Appends this call to a report.
    pub(crate) fn write(&self, report: &mut Vec<u8>) {
        let CallFlags {
            in_script,
            failed,
            rejected,
        } = self.how;
        let how = u8::from(in_script) << 1 | u8::from(failed) << 2 | u8::from(rejected) << 3;
        report.push(how);
        report.extend_from_slice(&self.nanos.to_le_bytes());
        let code = self.error.split(' ').next().unwrap_or_default();
        let code = code.get(..CODE_BYTES_MAX).unwrap_or(code);
        for text in [self.name, code] {
            let text = text.as_bytes();
            let length = u8::try_from(text.len()).unwrap_or(u8::MAX);
            report.push(length);
            report.extend_from_slice(text.get(..usize::from(length)).unwrap_or_default());
        }
    }
}

/// Decodes and removes the first call of a report. Returns `None` at the end or on malformed input.
pub(crate) fn read<'a>(report: &mut &'a [u8]) -> Option<ReportedCall<'a>> {
    let (how, rest) = report.split_first()?;
    let (nanos, mut rest) = rest.split_first_chunk::<8>()?;
    let mut text = || {
        let (length, after) = rest.split_first()?;
        let (text, after) = after.split_at_checked(usize::from(*length))?;
        rest = after;
        std::str::from_utf8(text).ok()
    };
    let (name, error) = (text()?, text()?);
    *report = rest;
    Some(ReportedCall {
        name,
        nanos: u64::from_le_bytes(*nanos),
        how: CallFlags {
            in_script: how & 2 != 0,
            failed: how & 4 != 0,
            rejected: how & 8 != 0,
        },
        error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_round_trips() {
        let call = ReportedCall {
            name: "config|set",
            nanos: 1 << 40,
            how: CallFlags {
                in_script: false,
                failed: true,
                rejected: true,
            },
            error: "ERR",
        };
        let refused = ReportedCall {
            name: "",
            nanos: 0,
            how: CallFlags::default(),
            error: "OOM",
        };
        let mut report = Vec::new();
        call.write(&mut report);
        refused.write(&mut report);
        let mut rest = &report[..];
        assert_eq!(read(&mut rest), Some(call));
        assert_eq!(read(&mut rest), Some(refused));
        assert_eq!(read(&mut rest), None);
        assert_eq!(read(&mut &report[..5]), None);
    }
}
