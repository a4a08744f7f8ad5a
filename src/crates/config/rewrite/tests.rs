//! Rewrites the files of nodes that were started in various ways.

use std::ffi::OsString;
use std::path::PathBuf;

use tempfile::TempDir;

use super::*;
use crate::kind::Origin;
use crate::start::Start;

fn program() -> Program {
    Program {
        version: String::new(),
        commands: Vec::new(),
    }
}

/// A configuration file. In its text, `INCLUDE` stands for the line that includes `other.conf`.
struct Folder(TempDir);

impl Folder {
    fn with(text: &str, other: &str) -> Self {
        let folder = Self(tempfile::tempdir().expect("a temporary directory"));
        fs::write(folder.0.path().join("other.conf"), other).expect("written");
        let text = format!("dir /data\n{}", text.replace("INCLUDE", &folder.include()));
        fs::write(folder.path(), text).expect("written");
        folder
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("node.conf")
    }

    fn include(&self) -> String {
        format!("include {}/other.conf", self.0.path().display())
    }

    fn start(&self, arguments: &[&str], variables: &[(&str, &str)]) -> Config {
        let rest = arguments.iter().map(OsString::from);
        let arguments = [self.path().into()].into_iter().chain(rest);
        let variables = variables.iter().map(|it| (it.0.into(), it.1.into()));
        match start::start(arguments, variables, &program(), |_| None) {
            Ok(Start::Serve(config)) => *config,
            other => panic!("{other:?}"),
        }
    }

    /// Changes options as `CONFIG SET` does, and returns the rewritten text. A second rewrite must change nothing.
    fn rewrite(&self, config: &mut Config, changes: &[(&str, &str)]) -> String {
        for (name, value) in changes {
            let set = config.set(name.as_bytes(), &[value.as_bytes()], Origin::Command);
            set.expect("valid");
        }
        let [first, second] = [(); 2].map(|()| {
            let (path, settings) = (self.path(), &config.settings);
            rewrite(&path, settings, Added::Changed, &program(), |_| Vec::new()).expect("written");
            fs::read_to_string(self.path()).expect("read")
        });
        assert_eq!(first, second);
        let text = first.replace(&self.include(), "INCLUDE");
        text.replace("dir /data\n", "").replace(MARKER, "#")
    }
}

#[test]
fn comments_order_and_unchanged_lines_stay() {
    let old = "# top\nport 6379\n\n# memory\nmaxmemory 100mb\nsave 900 1\n# between\nsave 60 1\n\
               hash-max-ziplist-entries 3\nINCLUDE\n";
    let folder = Folder::with(old, "");
    let changes = [
        ("maxmemory", "104857600"),
        ("save", "10 1 20 2"),
        ("hash-max-listpack-entries", "9"),
        ("requirepass", "a \"b"),
    ];
    let want = "# top\nport 6379\n\n# memory\nmaxmemory 100mb\nsave 10 1\nsave 20 2\n# between\n\
                hash-max-listpack-entries 9\nINCLUDE\n#\nrequirepass \"a \\\"b\"\n";
    assert_eq!(folder.rewrite(&mut folder.start(&[], &[]), &changes), want);
}

#[test]
fn a_snapshot_threshold_that_was_set_to_its_default_is_written() {
    let folder = Folder::with("", "");
    let changes = [("holdfast-snapshot-log-bytes", "1gb"), ("maxmemory", "0")];
    let text = folder.rewrite(&mut folder.start(&[], &[]), &changes);
    assert_eq!(text, "#\nholdfast-snapshot-log-bytes 1073741824\n");
}

#[test]
fn a_rewritten_file_gives_the_same_configuration() {
    let folder = Folder::with("", "");
    let mut first = folder.start(&["--maxmemory", "1mb"], &[]);
    let changes = [
        ("save", ""),
        ("notify-keyspace-events", "KEA"),
        ("client-output-buffer-limit", "normal 1 2 3"),
        ("latency-tracking-info-percentiles", ""),
        ("proc-title-template", "{title} #1"),
        ("maxmemory-clients", "10%"),
    ];
    folder.rewrite(&mut first, &changes);
    assert_eq!(folder.start(&[], &[]).settings, first.settings);
}

#[test]
fn a_change_that_the_next_start_would_undo_is_refused() {
    let member = "cluster 1=a:1\n";
    for (file, name, from_flag, from_variable) in [
        ("", "requirepass", false, false),
        ("", "maxmemory", false, false),
        ("", "hz", true, false),
        (member, "requirepass", true, true),
        (member, "maxmemory", true, true),
        (member, "sentinel-requirepass", false, false),
    ] {
        let folder = Folder::with(file, "");
        let variable = format!("HOLDFAST_{}", name.to_uppercase().replace('-', "_"));
        let configs = [
            folder.start(&[&format!("--{name}"), "11"], &[]),
            folder.start(&[], &[(&variable, "11")]),
        ];
        let is_written = configs.map(|mut config| {
            config
                .set(name.as_bytes(), &[b"12"], Origin::Command)
                .expect("valid");
            let (path, settings) = (folder.path(), &config.settings);
            rewrite(&path, settings, Added::Changed, &program(), |_| Vec::new()).is_ok()
        });
        assert_eq!(is_written, [from_flag, from_variable], "{file} {name}");
    }
}

#[test]
fn included_values_are_not_copied() {
    let folder = Folder::with("hz 5\nINCLUDE\n", "hz 20\nrequirepass secret\nsave 9 9\n");
    let text = folder.rewrite(&mut folder.start(&[], &[]), &[]);
    assert_eq!(text, "hz 5\nINCLUDE\n");
}

#[test]
fn a_change_wins_over_an_included_file() {
    let other = "requirepass old\ntimeout 9\nsave 9 9\nreplicaof host 1\n";
    let folder = Folder::with("requirepass older\nINCLUDE\n", other);
    let mut config = folder.start(&[], &[]);
    config.set_primary(None);
    let changes = [("requirepass", "new"), ("timeout", "0"), ("save", "1 1")];
    folder.rewrite(&mut config, &changes);
    let next = folder.start(&[], &[]);
    assert_eq!(next.settings, config.settings);
    assert_eq!(next.redis_replication.primary, None);
}

#[test]
fn what_lifts_a_guard_for_one_start_is_not_saved() {
    let old = "holdfast-backup-location /backup\nrequirepass secret\nmaxmemory 1gb\n\
               tls-auth-clients yes\n";
    let folder = Folder::with(old, "");
    let line = "--holdfast-backup-location  --requirepass  --holdfast-clock-ahead-max 0 \
                --supervised systemd --protected-mode no --enable-debug-command yes \
                --import dump.rdb --import-setting maxmemory 0 --holdfast-import-skips-modules yes \
                --tls-auth-clients no --rejoin";
    let mut config = folder.start(&Vec::from_iter(line.split(' ')), &[]);
    let location = config.settings.text("holdfast-backup-location");
    assert_eq!(location, Some(&b"/backup"[..]));
    assert_eq!(folder.rewrite(&mut config, &[]), old);

    let changes = [
        ("protected-mode", "no"),
        ("requirepass", ""),
        ("maxmemory", "5"),
    ];
    let want = "holdfast-backup-location /backup\nrequirepass \"\"\nmaxmemory 5\n\
                tls-auth-clients yes\n#\nprotected-mode no\n";
    assert_eq!(folder.rewrite(&mut config, &changes), want);
}

#[test]
fn a_guard_that_waits_in_the_file_for_a_restart_stays() {
    let mut config = Folder::with("", "").start(&[], &[]);
    let edited = "cluster-secret secret\nholdfast-backup-location /backup\naclfile users\n";
    assert_eq!(Folder::with(edited, "").rewrite(&mut config, &[]), edited);
}

#[test]
fn a_rewrite_does_not_switch_tls_between_nodes() {
    let file = "cluster 1=a:1\ntls-port 1\n";
    for (flags, uses_tls) in [(&[][..], true), (&["--tls-replication", "no"], false)] {
        let folder = Folder::with(file, "");
        let mut config = folder.start(flags, &[]);
        folder.rewrite(&mut config, &[("tls-replication", "no")]);
        let next = folder.start(&[], &[]);
        assert_eq!(
            [config, next].map(|it| it.tls.is_between_nodes()),
            [uses_tls; 2]
        );
    }
}

#[test]
fn the_check_sees_the_new_file_in_the_same_environment() {
    let folder = Folder::with("hz 5\n", "");
    let variables = [("HOLDFAST_CLUSTER_SECRET", "x"), ("HOLDFAST_DIR", "own")];
    let config = folder.start(&["--hz", "6"], &variables);
    let check = |next: Result<Box<Config>, StartError>| {
        assert_eq!(next.expect("valid").settings, config.settings);
        vec!["a reason".to_owned()]
    };
    let path = folder.path();
    let result = rewrite(&path, &config.settings, Added::Changed, &program(), check);
    assert!(result.is_err_and(|error| error.to_string().ends_with("a reason")));
    let text = fs::read_to_string(path).expect("read");
    assert_eq!(text, "dir /data\nhz 5\n");
}
