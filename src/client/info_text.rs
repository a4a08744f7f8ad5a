//! [`Text`]: the `name:value` lines of an INFO reply.

use std::fmt::Display;

use crate::client::stats::may_break_line;

/// The text of an INFO reply.
#[derive(Debug, Default)]
pub(crate) struct Text(pub(crate) String);

impl Text {
    /// Writes a field. Its value may hold a path or a message, and still stays on one line.
    pub(crate) fn line(&mut self, name: &str, value: impl Display) {
        use std::fmt::Write;
        self.0.extend([name, ":"]);
        let start = self.0.len();
        // Writing to a string cannot fail.
        let _ = write!(self.0, "{value}");
        if self.0[start..].contains(may_break_line) {
            let value = self.0.split_off(start);
            self.0.push_str(&value.replace(may_break_line, " "));
        }
        self.0.push_str("\r\n");
    }

    /// Writes a byte count, followed by its `_human` form.
    pub(crate) fn bytes(&mut self, name: &str, bytes: usize) {
        self.line(name, bytes);
        self.line(&format!("{name}_human"), human(bytes));
    }
}

/// Formats a byte count with a unit, such as `1.50M`.
pub(crate) fn human(bytes: usize) -> String {
    const UNITS: [&str; 5] = ["K", "M", "G", "T", "P"];
    if bytes < 1024 {
        return format!("{bytes}B");
    }
    let mut size = bytes as f64;
    let mut unit = "B";
    for next in UNITS {
        if size < 1024.0 {
            break;
        }
        size /= 1024.0;
        unit = next;
    }
    format!("{size:.2}{unit}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_on_its_line() {
        let mut text = Text::default();
        text.line("path", "a\r\nrole:master\u{2028}b");
        assert_eq!(text.0, "path:a  role:master b\r\n");
    }

    #[test]
    fn bytes_are_shown_as_redis_shows_them() {
        let shown: Vec<_> = [0, 1023, 1024, 1_572_864, 25_276_514_304]
            .map(human)
            .into_iter()
            .collect();
        assert_eq!(shown, ["0B", "1023B", "1.00K", "1.50M", "23.54G"]);
    }
}
