//! The warning on copy-on-write file systems.

use crate::harness::host_with_shim;

/// Every file system has the type that the file `type` names.
const SHIM: &str = r#"
#define _GNU_SOURCE
#include <stdio.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>
int statfs64(const char *path, struct statfs64 *found) {
    int result = syscall(SYS_statfs, path, found);
    FILE *file = fopen("type", "r");
    if (file) {
        fscanf(file, "%lx", &found->f_type);
        fclose(file);
    }
    return result;
}"#;

#[test]
fn a_start_warns_only_on_a_copy_on_write_file_system() {
    let mut host = host_with_shim(SHIM);
    for (kind, name) in [
        ("ef53", None),
        ("2fc12fc1", Some("ZFS")),
        ("9123683e", Some("btrfs")),
    ] {
        host.put("type", kind);
        host.put("server.log", "");
        host.start(&["--logfile", "server.log"]);
        host.await_log("ready to accept");
        let log = host.log();
        let warning = log
            .split_once("the log is on ")
            .and_then(|(_, rest)| rest.split_once(','));
        assert_eq!(warning.map(|(name, _)| name), name, "{log}");
    }
}
