//! The manual page: the text of `--help`, with its indentation turned into roff.

use crate::help::INDENT;

/// The indentation of a usage line, a flag or an option in `--help`.
const TERM_INDENT: &str = "    ";

const CLOSING: &str = "\
.SH EXAMPLES
.TP
.B holdfast \\-\\-dir /srv/holdfast \\-\\-port 7000
Run a single node.
.TP
.B holdfast /etc/holdfast/holdfast.conf \\-\\-check\\-config
Validate an edited file before a restart.
.SH FILES
.TP
.I /etc/holdfast/holdfast.conf
The configuration file of the systemd service.
.TP
.I /var/lib/holdfast
The data directory of the systemd service.
.SH SEE ALSO
.BR holdfast\\-doctor (1),
.BR redis\\-cli (1)
";

/// The page `holdfast(1)`. The first line of `help` is `name: summary`.
pub(super) fn page(help: &str, version: &str) -> String {
    let (first, rest) = help.split_once('\n').unwrap_or((help, ""));
    let name = escaped(&first.replacen(':', " -", 1));
    let version = version.trim_end();
    let mut page = format!(".TH HOLDFAST 1 \"\" \"{version}\"\n.nh\n.ad l\n.SH NAME\n{name}\n");
    let mut follows_blank = false;
    for line in rest.lines() {
        let text = escaped(line.trim_start());
        page += &match line.strip_suffix(':') {
            _ if line.is_empty() => String::new(),
            _ if line.starts_with(INDENT) => format!("{text}\n"),
            _ if line.starts_with(TERM_INDENT) => format!(".TP\n\\fB{text}\\fR\n"),
            Some("Usage") => ".SH SYNOPSIS\n".to_owned(),
            Some(title) if follows_blank => format!(".SH {}\n", title.to_uppercase()),
            _ if follows_blank => format!(".PP\n{text}\n"),
            _ => format!("{text}\n"),
        };
        follows_blank = line.is_empty();
    }
    page + CLOSING
}

fn escaped(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-");
    let text = text.replace('`', "\\(ga").replace('\'', "\\(aq");
    // A full stop at the start of a line would begin a request.
    match text.starts_with('.') {
        true => format!("\\&{text}"),
        false => text,
    }
}
