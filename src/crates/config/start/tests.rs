//! Tests of the command line, and of whole configuration files.

use super::*;
use crate::options;

fn serve(arguments: &[&str]) -> Result<Config, String> {
    let program = Program {
        version: String::new(),
        commands: vec!["get"],
    };
    match start(arguments.iter().map(OsString::from), [], &program, |_| None) {
        Ok(Start::Serve(config)) => Ok(*config),
        Ok(Start::Print(text)) => Err(text),
        Err(error) => Err(error.to_string()),
    }
}

fn warned(config: &Config) -> Vec<&str> {
    config
        .pending_warnings
        .iter()
        .map(|(name, _)| name.as_str())
        .collect()
}

#[test]
fn one_argument_with_several_words_may_have_quotes() {
    for (argument, want) in [
        ("''", ""),
        ("\"\"", ""),
        ("60 1", "60 1"),
        ("'60' \"1\"", "60 1"),
    ] {
        let config = serve(&["--save", argument]).expect(argument);
        assert_eq!(config.settings.text("save"), Some(want.as_bytes()));
    }
    assert!(serve(&["--save", "'"]).is_err());
    let config = serve(&["--requirepass", "''"]).expect("a password");
    assert_eq!(config.settings.text("requirepass"), Some(&b"''"[..]));
}

#[test]
fn the_command_line_overrides_the_file() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("redis.conf");
    let text = "port 1\nhash-max-ziplist-entries 7\nsave 900 1\nsave 300 10\n\
                client-output-buffer-limit pubsub 1mb 0 0\nappendfsync no\nmaxmemory 1gb\n";
    std::fs::write(&path, text).expect("written");
    let file = path.to_str().expect("UTF-8");
    let config = serve(&[
        file,
        "--port",
        "2",
        "--save",
        "60",
        "1",
        "--bind",
        "::1",
        "-127.0.0.1",
    ])
    .expect("valid");
    assert_eq!(config.port, 2);
    assert_eq!(config.encodings.hash_max_listpack_entries, 7);
    assert_eq!(config.output_limits.pubsub.hard_bytes, 1 << 20);
    assert_eq!(config.maxmemory, 1 << 30);
    assert_eq!(config.bind, ["::1", "-127.0.0.1"]);
    assert_eq!(
        config.settings.text("save"),
        Some(&b"900 1 300 10 60 1"[..])
    );
    assert_eq!(warned(&config), ["appendfsync"]);
}

#[test]
fn unknown_and_malformed_options_are_refused() {
    for arguments in [
        &["--no-such-option", "1"][..],
        &["--port", "abc"],
        &["--port"],
        &["--replicaof", "h", "70000"],
        &["--rename-command", "NOSUCH", ""],
        &["--export"],
        &["--export", "x.rdb", "--target", "6"],
        &["--target", "7.0"],
    ] {
        assert!(serve(arguments).is_err(), "{arguments:?}");
    }
    assert!(serve(&["--save", ""]).is_ok());
    assert!(serve(&["--replicaof", "no", "one"]).is_ok());
    let config = serve(&["--export", "/a/b.rdb", "--target", "stack"]).expect("valid");
    let export = config.once.export.expect("an export");
    assert_eq!(
        (export.path, export.target),
        ("/a/b.rdb".into(), ExportTarget::Stack)
    );
    assert_eq!(config.port, 0);
    let config = serve(&["--requirepass", "a b\"", "--accept-data-loss"]).expect("valid");
    assert_eq!(config.passwords, [Box::from(&b"a b\""[..])]);
    assert!(config.once.accept_data_loss);
    let config = serve(&["--requirepass", "--abc", "--save", "--port", "7"]).expect("valid");
    assert_eq!(config.passwords, [Box::from(&b"--abc"[..])]);
    assert_eq!(
        (config.port, config.settings.text("save")),
        (7, Some(&b""[..]))
    );
}

#[test]
fn ignored_options_cause_warnings() {
    let config = serve(&["--loadmodule", "a.so", "--cluster-port", "1"]).expect("valid");
    assert_eq!(warned(&config), ["loadmodule", "cluster-port"]);
    for (arguments, count) in [
        (["--appendonly", "no", "--appendfsync", "everysec"], 2),
        (["--appendonly", "yes", "--appendfsync", "always"], 0),
        (["--appendonly", "no", "--appendonly", "yes"], 0),
        (["--repl-backlog-size", "1mb", "--rdbchecksum", "no"], 2),
        (["--daemonize", "no", "--lazyfree-lazy-expire", "yes"], 0),
        (["--lua-replicate-commands", "yes", "--port", "7"], 0),
    ] {
        let config = serve(&arguments).expect("valid");
        assert_eq!(warned(&config).len(), count, "{arguments:?}");
    }
}

#[test]
fn a_comment_after_a_value_is_named_as_the_cause() {
    let error = serve(&["--maxmemory 1gb # cache"]).expect_err("refused");
    assert!(
        error.ends_with("(a comment must be on a line of its own)"),
        "{error}"
    );
}

#[test]
fn help_names_every_option() {
    let text = serve(&["--help"]).expect_err("printed");
    for definition in options::all().filter(|definition| !definition.is_hidden) {
        assert!(text.contains(definition.name), "{}", definition.name);
    }
}

#[test]
fn the_summary_fits_one_screen_and_names_only_what_exists() {
    let text = serve(&["-h"]).expect_err("printed");
    assert!(text.lines().count() < 24, "{text}");
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    for name in text
        .split_whitespace()
        .filter_map(|it| it.strip_prefix("--"))
    {
        assert!(spelling::is_known(name), "{name}");
    }
}

#[test]
fn a_mistyped_argument_gets_a_suggestion() {
    for (argument, end) in [
        ("--prot", "did you mean --port?"),
        ("--prot=1", "did you mean --port?"),
        ("-port", "did you mean --port?"),
        ("--history-seconds", "--holdfast-history-seconds?"),
        ("--histroy-seconds", "--holdfast-history-seconds?"),
        ("--holdfst-history-seconds", "--holdfast-history-seconds?"),
        ("--election-timeout", "--holdfast-election-timeout-ms?"),
        ("--holdfast-http-port", "--http-port?"),
        ("--TLS_CA_CERT_FILE", "--tls-ca-cert-file?"),
        ("--requirepass-fiel", "--requirepass-file?"),
        ("--rejion", "--rejoin?"),
        ("--check", "--check-config?"),
        ("--import=a", "a space between the name and the value"),
        ("--rejoin=yes", "takes no value"),
        ("--check-config=a.conf", "takes no value"),
        ("--tls", "unknown option"),
        ("--xy", "unknown option"),
        ("-p", "options look like --port 7000; see -h"),
    ] {
        let error = serve(&[argument, "1"]).expect_err("refused");
        assert!(error.ends_with(end), "{argument}: {error}");
    }
}

#[test]
fn check_config_is_never_the_value_of_an_option() {
    assert!(serve(&["--logfile", "--check-config"]).is_err());
}

fn serve_file(text: &str, options: &[&str]) -> Result<Config, String> {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("a.conf");
    std::fs::write(&path, text).expect("written");
    let arguments = [&[path.to_str().expect("UTF-8")], options].concat();
    let prefix = format!("{}/", dir.path().display());
    serve(&arguments).map_err(|error| error.replace(&prefix, ""))
}

#[test]
fn include_on_the_command_line_applies_at_its_position() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("common.conf");
    std::fs::write(&path, "port 2\nhz 20\n").expect("written");
    let path = path.to_str().expect("UTF-8");
    let config = serve(&["--port", "1", "--include", path, "--hz", "30"]).expect("valid");
    assert_eq!((config.port, config.hz, config.file), (2, 30, None));
    let error = serve(&["--include", "/no/such.conf"]).expect_err("refused");
    assert!(error.contains("/no/such.conf"), "{error}");
}

#[test]
fn all_errors_are_reported_at_once() {
    let text = "port x\nhz 5\nrequirepass \"open\nnosuch 1\ninclude\n";
    let error = serve_file(text, &["--timeout", "-1"]).expect_err("refused");
    let lines: Vec<&str> = error.lines().map(str::trim).collect();
    let want = [
        "the configuration has several errors:",
        "a.conf:3: unbalanced quotes",
        "a.conf:5: `include` takes exactly one path or pattern",
        "a.conf:1: port: argument couldn't be parsed into an integer",
        "a.conf:4: nosuch: unknown option",
        "command line: timeout: argument must be between 0 and 2147483647 inclusive",
    ];
    assert_eq!(lines, want);
}

#[test]
fn a_mistyped_line_is_refused_with_its_cause() {
    for (line, want) in [
        (
            "requirepass=secret",
            "requirepass: put only a space between the name and the value",
        ),
        (
            "maxmemory: 1gb",
            "maxmemory: put only a space between the name and the value",
        ),
        (
            "requirepass\u{a0}secret",
            "requirepass: put only a space between the name and the value, not U+00A0",
        ),
        ("\u{200b}port 1", "\\u{200b}port: unknown option"),
        (
            "maxmemory-polcy x",
            "maxmemory-polcy: unknown option; did you mean maxmemory-policy?",
        ),
        (
            "requirpass=secret",
            "requirpass: unknown option; did you mean requirepass?",
        ),
        ("--port 1", "--port: unknown option; did you mean port?"),
        (
            "inculde a",
            "inculde: unknown option; did you mean include?",
        ),
        (
            "rejoin",
            "rejoin: unknown option; --rejoin works only on the command line",
        ),
    ] {
        let error = serve_file(line, &[]).expect_err("refused");
        assert_eq!(error, format!("a.conf:1: {want}"));
    }
}

#[test]
fn options_of_newer_servers_load_with_warnings() {
    let text = "array-slice-size 4096\nhide-user-data-from-log yes\nrdb-version-check strict\nlog-format legacy\n\
                commandlog-execution-slower-than 5\nprimaryauth p\nshutdown-on-sigterm failover\nloglevel nothing\n\
                \u{feff}search-timeout 500\njson.max-path-limit 128\n";
    let config = serve_file(text, &[]).expect("valid");
    assert_eq!(config.slowlog_slower_than_micros, 5);
    assert_eq!(config.redis_replication.password, b"p");
    let want = [
        "array-slice-size",
        "hide-user-data-from-log",
        "search-timeout",
        "json.max-path-limit",
    ];
    assert_eq!(warned(&config), want);
}

#[test]
fn the_stock_options_of_redis_8_12_and_valkey_9_2_load() {
    let text = "backupdirname backupdir\nbackup-sealed-ttl 0\noff-cpu-tracking yes\nhash-min-template-entries 0\n\
                hash-rdb-load-template-disassembly-threshold 0\nrepl-compression no\nrepl-throttling-enabled no\n\
                rdbcompression lz4\n";
    let config = serve_file(text, &[]).expect("valid");
    assert_eq!(warned(&config), ["off-cpu-tracking"]);
    assert!(config.rdb_compression);
    let error = serve_file("preload-file rdb:/a.rdb", &[]).expect_err("a node would start empty");
    assert!(error.contains("--import"), "{error}");
}

#[test]
fn only_a_known_field_of_a_certificate_selects_the_user() {
    for field in ["off", "cn", "URI"] {
        assert!(serve(&["--tls-auth-clients-user", field]).is_ok());
    }
    let error = serve(&["--tls-auth-clients-user", "OU"]).expect_err("refused");
    assert!(error.contains("CN, URI, off"), "{error}");
}
