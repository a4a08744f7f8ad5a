//! What the leader ran for a client of another node, as it tells that node: so INFO, SLOWLOG and LATENCY there know what their
//! own clients did, wherever it ran. A report stands before the reply of the command that it belongs to.

/// Bytes of an error's code word, at most.
const CODE_BYTES_MAX: usize = 64;

/// One command that ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReportedCall<'a> {
    /// Its full name; empty if it was refused, and there is only an error to count.
    pub name: &'a str,
    /// How long it took.
    pub nanos: u64,
    /// What is to be known of it beside.
    pub how: CallFlags,
    /// The code word of its error, if it is to be counted.
    pub error: &'a str,
}

/// How a command ran.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CallFlags {
    /// A further attempt of a blocked command that was reported before. Only older leaders set this.
    pub again: bool,
    /// A script called it.
    pub in_script: bool,
    /// It answered an error.
    pub failed: bool,
    /// It did not run at all.
    pub rejected: bool,
}

impl ReportedCall<'_> {
    /// Appends it to a report.
    pub(crate) fn write(&self, report: &mut Vec<u8>) {
        let CallFlags {
            again,
            in_script,
            failed,
            rejected,
        } = self.how;
        let how = u8::from(again)
            | u8::from(in_script) << 1
            | u8::from(failed) << 2
            | u8::from(rejected) << 3;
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

/// Takes the first command off a report. `None` if that is malformed.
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
            again: how & 1 != 0,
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
    fn a_report_is_read_as_it_was_written() {
        let ran = ReportedCall {
            name: "config|set",
            nanos: 1 << 40,
            how: CallFlags {
                again: true,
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
        ran.write(&mut report);
        refused.write(&mut report);
        let mut rest = &report[..];
        assert_eq!(read(&mut rest), Some(ran));
        assert_eq!(read(&mut rest), Some(refused));
        assert_eq!(read(&mut rest), None);
        assert_eq!(read(&mut &report[..5]), None);
    }
}
