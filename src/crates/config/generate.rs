//! `--generate KIND`: the files that a package installs beside the server. All of them come from the option table and the text
//! of `--help`, so they match the binary.

mod completions;
mod man;

use crate::help;
use crate::options::{self, Changes, Definition, Meaning};

/// What `--generate` takes.
pub(super) const KINDS: [&str; 5] = ["config", "man", "bash", "zsh", "fish"];

const CONFIG_INTRODUCTION: &str = "\
# The configuration of Holdfast, in the syntax of redis.conf.
#
# Each option is shown with its default. To change one, remove the # before its name. A comment
# must be on a line of its own. Sizes accept the units k, kb, m, mb, g and gb.
# After an edit, validate this file with: holdfast FILE --check-config
#
# Before you let `bind` name another address than loopback, set `requirepass`. Before the first
# start of a cluster's node, set `cluster` and `cluster-secret`.
";

/// The file of this kind, or `None` if it is not one of [`KINDS`].
pub(super) fn text(kind: &[u8], version: &str) -> Option<String> {
    match kind {
        b"config" => Some(sample_config()),
        b"man" => Some(man::page(&help::text(), version)),
        b"bash" => Some(completions::bash()),
        b"zsh" => Some(completions::zsh()),
        b"fish" => Some(completions::fish()),
        _ => None,
    }
}

/// A configuration file that describes every option with an effect, and sets none.
fn sample_config() -> String {
    let mut text = CONFIG_INTRODUCTION.to_owned();
    for (title, definitions) in options::SECTIONS {
        if definitions.iter().any(is_offered) {
            text += &format!("\n\n### {title}\n");
        }
        for definition in definitions.iter().filter(|it| is_offered(it)) {
            let note = match definition.changes {
                Changes::AtRunTime if definition.is_replicated() => {
                    " In a cluster, a value from CONFIG SET overrides this file."
                }
                Changes::AtRunTime => "",
                _ => " A change needs a restart.",
            };
            let scope = match definition.scope {
                options::Scope::MustAgree => " It must be the same on all nodes of a cluster.",
                _ => "",
            };
            text += "\n";
            text += &help::wrapped(&format!("{}{note}{scope}", definition.summary), "# ");
            let default = definition.default_value();
            for line in definition.kind.lines(definition.name, &default) {
                text += &format!("#{line}\n");
            }
        }
    }
    text
}

fn is_offered(definition: &Definition) -> bool {
    matches!(definition.meaning, Meaning::Applied(_)) && !definition.is_hidden
}
