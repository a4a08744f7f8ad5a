//! The marks of newer servers.

use std::assert_matches;

use super::{SET, directory};
use crate::{Cause, FilesError, Names, NewerServer, locate};

fn image(header: &str, fields: &[(&str, &str)]) -> Vec<u8> {
    let mut bytes = header.as_bytes().to_vec();
    for (name, value) in fields {
        bytes.push(0xfa);
        for text in [name, value] {
            bytes.push(u8::try_from(text.len()).expect("a short text"));
            bytes.extend(text.bytes());
        }
    }
    bytes
}

#[test]
fn a_later_release_or_rdb_version_is_a_mark() {
    let (redis, valkey) = ("redis-ver", "valkey-ver");
    let release = |product, number| Some(NewerServer::Release(product, number));
    for (header, fields, want) in [
        ("REDIS0017", &[(redis, "8.12.9")][..], None),
        ("REDIS0011", &[(redis, "7.2.4"), (valkey, "9.2.0")], None),
        ("REDIS0009", &[(redis, "255.255.255")], None),
        ("REDIS0210", &[(redis, "7.0.15")], None),
        (
            "REDIS0014",
            &[(redis, "8.100.0")],
            release("Redis", (8, 100)),
        ),
        ("REDIS0099", &[(redis, "40.0.1")], release("Redis", (40, 0))),
        (
            "REDIS0011",
            &[(redis, "7.2.4"), (valkey, "40.2.0")],
            release("Valkey", (40, 2)),
        ),
        ("RXDIS0030", &[(redis, "40.0.1")], release("Redis", (40, 0))),
        ("REDIS0030", &[], Some(NewerServer::RdbVersion(30))),
        ("VALKEY099", &[], Some(NewerServer::RdbVersion(99))),
        (
            "VALKEY081",
            &[(valkey, "255.255.255")],
            Some(NewerServer::Unreleased),
        ),
    ] {
        let found = NewerServer::of_image(&image(header, fields));
        assert_eq!(found, want, "{header} {fields:?}");
    }
}

#[test]
fn the_mark_of_a_base_holds_for_the_files_of_its_directory() {
    for (base, want) in [
        (image("REDIS0010", &[]), None),
        (image("REDIS0030", &[]), Some(NewerServer::RdbVersion(30))),
        (b"VCS\x07\x07".to_vec(), Some(NewerServer::Compression)),
    ] {
        let dir = directory(&[("a.1.base.rdb", &base), ("a.1.incr.aof", SET)]);
        assert_eq!(NewerServer::of_file(&dir.path().join("a.1.incr.aof")), want);
    }
}

#[test]
fn a_manifest_with_a_new_kind_of_file_is_refused_only_under_a_mark() {
    let located = |header, line: &str| {
        let manifest = format!("file a.1.base.rdb seq 1 type b\n{line}\n");
        let dir = directory(&[
            ("a.1.base.rdb", &image(header, &[])),
            ("a.1.incr.aof", SET),
            ("a.manifest", manifest.as_bytes()),
        ]);
        locate(dir.path(), &Names::default())
    };
    assert_matches!(
        located("REDIS0030", "file a.1.later seq 1 type z"),
        Err(FilesError::Unreadable {
            cause: Cause::NewerManifest,
            ..
        })
    );
    assert_matches!(located("REDIS0010", "file a.1.later seq 1 type z"), Ok(_));
    assert_matches!(
        located("REDIS0030", "file a.1.incr.aof seq 1 type y"),
        Ok(_)
    );
}
