//! Inputs for the tests of this crate.

mod locate;
mod newer;
mod open;

use std::fs;

use holdfast_formats::crc64;
use tempfile::TempDir;

const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";

/// An RDB file that was written at second `ctime`.
fn rdb(ctime: u8, records: &[u8]) -> Vec<u8> {
    let header = b"REDIS0010\xfa\x0aredis-bits\xc0\x40\xfa\x05ctime\xc0";
    let mut file = [&header[..], &[ctime], records, b"\xff"].concat();
    file.extend(crc64(0, &file).to_le_bytes());
    file
}

fn directory(files: &[(&str, &[u8])]) -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    for (name, bytes) in files {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        fs::write(path, bytes).expect("a file");
    }
    dir
}
