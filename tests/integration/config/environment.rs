//! Options from environment variables, and secrets from files.

use std::fs;

use crate::harness::{Host, eventually};

const WITH_LOG: [&str; 2] = ["--logfile", "server.log"];

#[test]
fn the_environment_overrides_the_file_and_the_command_line_overrides_both() {
    let mut host = Host::new(
        "export HOLDFAST_MAXMEMORY=1gb HOLDFAST_HZ=20 HOLDFAST_SAVE='60 1' HOLDFAST_TIMEOUT= \
         HOLDFAST_LEADER_WAIT_MS=7 HOLDFAST_LUA_TIME_LIMIT='900\r'",
    );
    host.put(
        "node.conf",
        "maxmemory 2gb\nhz 30\nsave 900 1\ntimeout 500\n",
    );
    let mut client = host.start(&["node.conf", "--hz", "40"]);
    for (option, value) in [
        ("maxmemory", "1073741824"),
        ("hz", "40"),
        ("save", "60 1"),
        ("timeout", "500"),
        ("holdfast-leader-wait-ms", "7"),
        ("busy-reply-threshold", "900"),
    ] {
        let reply = client.ask(&format!("CONFIG GET {option}"));
        assert_eq!(reply, format!("[{option} {value}]"));
    }
}

#[test]
fn the_variables_of_other_software_are_skipped() {
    let mut host = Host::new(
        "export HOLDFAST_PORT=tcp://127.0.0.1:1 HOLDFAST_TLS_PORT=tcp://127.0.0.1:1 \
         HOLDFAST_PORT_6379_TCP=tcp://127.0.0.1:1 HOLDFAST_FOO_PORT_6379_TCP_PORT=6379 \
         HOLDFAST_SERVICE_HOST=127.0.0.1 HOLDFAST_FOO_SERVICE_PORT_HTTP=1 HOLDFAST_DOCTOR=x \
         HOLDFAST_NAME=/app/holdfast HOLDFAST_ENV_HOLDFAST_DIR=/data HOLDFAST_REDIS_8=x HOLDFAST_EMPTY=",
    );
    assert_eq!(host.start(&[]).ask("PING"), "PONG");
}

#[test]
fn a_bad_variable_is_named_and_no_secret_is_shown() {
    for (prelude, error) in [
        (
            "export HOLDFAST_REQUIRE_PASS=hunter2",
            "HOLDFAST_REQUIRE_PASS: this environment variable names no option; did you mean HOLDFAST_REQUIREPASS?",
        ),
        (
            "export HOLDFAST_MAXMEMORY=lots",
            "HOLDFAST_MAXMEMORY: maxmemory: argument must be",
        ),
        (
            "export HOLDFAST_REQUIREPASS_FILE=hunter2",
            "HOLDFAST_REQUIREPASS_FILE: requirepass-file: cannot read",
        ),
        (
            "export HOLDFAST_REQUIREPASS=hunter2 HOLDFAST_REQUIREPASS_FILE=x",
            "both set requirepass",
        ),
    ] {
        let refusal = Host::new(prelude).refusal(&[]);
        assert!(refusal.contains(error), "{refusal}");
        assert!(!refusal.contains("hunter2"), "{refusal}");
    }
}

#[test]
fn a_secret_file_is_read_as_editors_save_it_or_refused() {
    let mut host = Host::new("export HOLDFAST_REQUIREPASS_FILE=secret");
    for text in ["#a b", "#a b\n", "#a b\r\n  \r\n", "\u{feff}#a b\r\n"] {
        host.put("secret", text);
        host.spawn(&[]);
        let mut client = host.client();
        eventually(text, || client.ask("AUTH \"#a b\"") == "OK");
        assert!(host.client().ask("GET a").starts_with("NOAUTH"));
    }
    for (text, error) in [
        ("", "is empty"),
        ("\u{feff}\r\n", "is empty"),
        ("a\nb\n", "several lines"),
        ("a \r\n", "a space before or after"),
        ("a\0b\0", "UTF-8"),
    ] {
        host.put("secret", text);
        let refusal = host.refusal(&[]);
        assert!(refusal.contains(error), "{refusal}");
    }
}

#[test]
fn a_rewrite_keeps_external_values_out_of_the_file() {
    let mut host =
        Host::new("export HOLDFAST_MASTERAUTH=hunter1 HOLDFAST_HZ=20 HOLDFAST_TIMEOUT=500");
    host.put("secret", "hunter2\n");
    let text = "hz 30\nsentinel-requirepass-file secret\n";
    host.put("node.conf", text);
    let mut client = host.start(&["node.conf"]);
    for (name, changed, first) in [
        ("timeout", "600", "500"),
        ("sentinel-requirepass", "hunter3", "hunter2"),
    ] {
        assert_eq!(client.ask(&format!("CONFIG SET {name} {changed}")), "OK");
        let refusal = client.ask("CONFIG REWRITE");
        assert!(
            refusal.contains(&format!("takes {name} from the environment")),
            "{refusal}"
        );
        assert_eq!(client.ask(&format!("CONFIG SET {name} {first}")), "OK");
    }
    assert_eq!(client.ask("CONFIG REWRITE"), "OK");
    let file = fs::read_to_string(host.path("node.conf")).expect("the file");
    assert!(
        file.starts_with(text) && !file.contains("timeout"),
        "{file}"
    );
    assert!(!file.contains("hunter"), "{file}");
    // Leaving this one out would open the node at its next start.
    assert_eq!(client.ask("CONFIG SET requirepass hunter1"), "OK");
    assert_eq!(client.ask("AUTH hunter1"), "OK");
    let refusal = client.ask("CONFIG REWRITE");
    assert!(refusal.contains("requirepass-file"), "{refusal}");
    assert_eq!(fs::read_to_string(host.path("node.conf")).ok(), Some(file));
}

#[test]
fn a_failed_start_says_why_on_standard_error_despite_a_log_file() {
    let mut host = Host::new("true");
    host.put("data", "not a directory");
    let refusal = host.refusal(&WITH_LOG);
    assert!(refusal.starts_with("holdfast: cannot start: "), "{refusal}");
    assert!(host.log().contains("cannot start"));
}

#[test]
fn the_process_list_shows_no_secret() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--masterauth", "hunter2", "--hz", "20"]);
    let path = format!("/proc/{}/cmdline", client.info("process_id"));
    let shown = std::fs::read_to_string(path)
        .expect("a process")
        .replace('\0', " ");
    assert!(
        shown.contains(" --masterauth * --hz 20 ") && !shown.contains("hunter2"),
        "{shown}"
    );
    assert_eq!(client.ask("CONFIG GET masterauth"), "[masterauth hunter2]");
}
