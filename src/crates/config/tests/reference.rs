//! Checks that the tables in `docs/configuration.md` match the option table, and regenerates them on request:
//!
//! ```sh
//! UPDATE_DOCS=1 cargo test -p holdfast-config --test reference
//! ```

use holdfast_config::kind::Kind;
use holdfast_config::options::{self, Changes, Definition, Meaning, Scope};

const PAGE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../../../docs/configuration.md"
);
const COMMAND: &str = "UPDATE_DOCS=1 cargo test -p holdfast-config --test reference";

#[test]
fn the_configuration_reference_is_up_to_date() {
    let page = std::fs::read_to_string(PAGE).expect("docs/configuration.md exists");
    let marker = format!(
        "<!-- The rest of this page is generated from src/crates/config/options/ by: {COMMAND} -->\n"
    );
    let (introduction, _) = page.split_once(&marker).expect("the page has the marker");
    let current = [
        introduction,
        &marker,
        &applied_options(),
        &ignored_options(),
    ]
    .concat();
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(PAGE, &current).expect("the page is writable");
    }
    let page = std::fs::read_to_string(PAGE).expect("docs/configuration.md exists");
    assert!(
        page == current,
        "docs/configuration.md is stale; regenerate it with: {COMMAND}"
    );
}

fn applied_options() -> String {
    let mut text = String::new();
    let is_applied = |option: &Definition| matches!(option.meaning, Meaning::Applied(_));
    for (title, definitions) in options::SECTIONS {
        if !definitions.iter().any(is_applied) {
            continue;
        }
        text += &format!("\n## {title}\n\n");
        text += "| Option | Default | Values | CONFIG SET | Scope | Description |\n|---|---|---|---|---|---|\n";
        for option in *definitions {
            if is_applied(option) {
                let cells = [
                    &*names(option),
                    &default(option),
                    &values(option.kind),
                    mutability(option),
                    scope(option),
                    option.summary,
                ];
                text += &row(&cells);
            }
        }
    }
    text
}

fn ignored_options() -> String {
    let mut text = "\n## Accepted but ignored\n\n\
        These options of Redis and of earlier releases are validated and shown by `CONFIG GET`, so an existing file loads, but they have no effect.\n\
        Setting one logs a warning, unless the value is the one under \"Behaves as\".\n\n\
        | Option | Default | Behaves as | CONFIG SET | Why |\n|---|---|---|---|---|\n"
        .to_owned();
    for option in options::all() {
        if let Meaning::Ignored { why, but } = option.meaning {
            let behaviour = but.map(code).unwrap_or_default();
            text += &row(&[
                &names(option),
                &default(option),
                &behaviour,
                mutability(option),
                why,
            ]);
        }
    }
    text
}

fn row(cells: &[&str]) -> String {
    let cells: Vec<_> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn code(text: &str) -> String {
    format!("`{}`", if text.is_empty() { "\"\"" } else { text })
}

fn names(option: &Definition) -> String {
    option.names().map(code).collect::<Vec<_>>().join(", ")
}

fn default(option: &Definition) -> String {
    code(option.default)
}

fn mutability(option: &Definition) -> &'static str {
    match option.changes {
        Changes::AtRunTime => "yes",
        Changes::AtStart | Changes::AtStartUnlikeRedis => "no",
        Changes::Protected => "protected",
    }
}

fn scope(option: &Definition) -> &'static str {
    match option.scope {
        Scope::Replicated => "replicated",
        Scope::MustAgree => "must agree",
        _ => "local",
    }
}

fn values(kind: Kind) -> String {
    let is_unbounded = |max| max >= i64::from(i32::MAX);
    match kind {
        Kind::YesNo => "`yes`, `no`".to_owned(),
        Kind::Integer { min, max } if min <= i64::from(i32::MIN) && is_unbounded(max) => {
            "integer".to_owned()
        }
        Kind::Integer { min, max } if is_unbounded(max) => format!("{min} or more"),
        Kind::Integer { min, max } | Kind::Clamped { min, max } => format!("{min} to {max}"),
        Kind::Memory {
            min: 0,
            max: i64::MAX,
        } => "size".to_owned(),
        Kind::Memory { min, max: i64::MAX } => format!("size, {} or more", size(min)),
        Kind::Memory { min, max } => format!("size, {} to {}", size(min), size(max)),
        Kind::MemoryOrPercent => "size or percentage".to_owned(),
        Kind::Octal => "octal".to_owned(),
        Kind::Choice(choices) => choices
            .iter()
            .copied()
            .map(code)
            .collect::<Vec<_>>()
            .join(", "),
        Kind::Text => "text".to_owned(),
        Kind::Words(_) => "words".to_owned(),
    }
}

fn size(bytes: i64) -> String {
    let units = [(1 << 30, "gb"), (1 << 20, "mb"), (1 << 10, "kb")];
    match units
        .iter()
        .find(|(scale, _)| bytes > 0 && bytes % scale == 0)
    {
        Some((scale, unit)) => format!("{}{unit}", bytes / scale),
        None => bytes.to_string(),
    }
}
