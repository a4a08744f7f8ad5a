//! What packages and containers need of the command line: `--generate`, and a node id from the host name.

use std::ffi::OsString;

use holdfast::server::command_line;
use holdfast_config::Config;
use holdfast_config::options::{self, Meaning};
use holdfast_config::start::Start;

fn parse(arguments: &[&str]) -> Result<Start, String> {
    command_line::parse(arguments.iter().map(OsString::from), None)
        .map_err(|error| error.to_string())
}

fn config(arguments: &[&str]) -> Result<Config, String> {
    match parse(arguments)? {
        Start::Serve(config) => Ok(*config),
        Start::Print(text) => panic!("{arguments:?} printed {text}"),
    }
}

fn generate(kind: &str) -> String {
    match parse(&["--generate", kind]) {
        Ok(Start::Print(text)) => text,
        other => panic!("{kind}: {other:?}"),
    }
}

#[test]
fn generated_files_name_every_option_that_has_an_effect() {
    let files = [
        ("config", "\n#"),
        ("man", "--"),
        ("bash", "--"),
        ("zsh", "'--"),
        ("fish", "-l "),
    ];
    for (kind, prefix) in files {
        let text = generate(kind).replace("\\-", "-");
        let applied = options::all().filter(|it| matches!(it.meaning, Meaning::Applied(_)));
        let mut names: Vec<_> = applied
            .filter(|it| !it.is_hidden)
            .map(|it| it.name)
            .collect();
        if kind != "config" {
            names.extend([
                "help",
                "import",
                "import-time",
                "rejoin",
                "generate",
                "check-config",
            ]);
        }
        for name in names {
            assert!(text.contains(&format!("{prefix}{name}")), "{kind}: {name}");
        }
    }
}

#[test]
fn help_describes_each_option_once_and_only_names_the_ignored_ones() {
    let Ok(Start::Print(text)) = parse(&["--help"]) else {
        panic!("--help prints a text");
    };
    let (_, tasks) = text
        .split_once("\nStart a node:\n")
        .expect("the first task");
    let (tasks, ignored) = tasks.split_once("but have no effect:\n").expect("the end");
    let ignored: Vec<_> = ignored.split_whitespace().collect();
    assert!(ignored.iter().all(|it| it.starts_with("--")), "{ignored:?}");
    let described = tasks.lines().filter_map(|it| it.strip_prefix("    --"));
    let described: Vec<_> = described
        .filter_map(|it| it.split([' ', ',']).next())
        .collect();
    for option in options::all().filter(|it| !it.is_hidden) {
        let has_effect = matches!(option.meaning, Meaning::Applied(_));
        let count = described.iter().filter(|it| **it == option.name).count();
        let is_ignored = ignored.contains(&format!("--{}", option.name).as_str());
        let want = (usize::from(has_effect), !has_effect);
        assert_eq!((count, is_ignored), want, "{}", option.name);
    }
}

#[test]
fn the_sample_configuration_shows_the_defaults_and_sets_nothing() {
    let sample = generate("config");
    let uncommented: Vec<&str> = sample
        .lines()
        .filter_map(|line| line.strip_prefix('#'))
        .filter(|line| line.starts_with(char::is_alphabetic))
        .collect();
    assert!(uncommented.contains(&"port 6379"), "{uncommented:?}");
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("holdfast.conf");
    for text in [&sample, &uncommented.join("\n")] {
        std::fs::write(&path, text).expect("written");
        let read = config(&[path.to_str().expect("UTF-8")]).expect("valid");
        assert_eq!(read.settings, config(&[]).expect("valid").settings);
    }
}

#[test]
fn generate_takes_exactly_one_known_kind() {
    for wrong in [
        &["--generate"][..],
        &["--generate", "html"],
        &["--generate", "man", "bash"],
    ] {
        let error = parse(wrong).expect_err("refused");
        assert!(error.contains("config, man, bash, zsh, fish"), "{error}");
    }
}

#[test]
fn a_node_finds_its_id_by_its_host_name() {
    let system = rustix::system::uname();
    let own = system.nodename().to_string_lossy();
    let short = own.split('.').next().expect("a first label");
    let upper = own.to_uppercase();
    let id = |cluster: &str, more: &[&str]| {
        let arguments = ["--node-id-from-hostname", "yes", "--cluster", cluster];
        config(&[&arguments[..], &["--bind", "127.0.0.1"], more].concat()).map(|it| it.node_id)
    };
    for cluster in [
        format!("1=x{own}:1 7={own}:1"),
        format!("7={own}.peers.example:1 2={short}0.peers.example:1"),
        format!("1=[::1]:1 7={upper}:1:2/3"),
        format!("7={short}:1"),
    ] {
        assert_eq!(id(&cluster, &[]), Ok(Some(7)), "{cluster}");
        assert_eq!(id(&cluster, &["--node-id", "2"]), Ok(Some(2)), "{cluster}");
    }
    let turned_off = ["--node-id-from-hostname", "no", "--port", "2"];
    let cluster = format!("1=127.0.0.1:2 7={own}:1");
    assert_eq!(id(&cluster, &turned_off), Ok(Some(1)));
    for (cluster, reason) in [
        (String::new(), "no entry"),
        (format!("1={short}0:1 2=x{short}.{own}:1"), "no entry"),
        (format!("1={own}:1 2={own}:2"), "more than one entry"),
    ] {
        let error = id(&cluster, &[]).expect_err("refused");
        assert!(error.contains(reason), "{cluster}: {error}");
    }
}
