//! Keeps the password for a cluster's primary out of listings. Snapshots hold it during REPLICAOF.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use holdfast_formats::rdb::{RdbReader, Record};

use crate::base::report::printable;

/// The value of an auxiliary field, as a listing shows it.
pub(super) fn shown_value(name: &[u8], value: &[u8]) -> String {
    match is_secret(name, value) {
        true => "masterauth (redacted)".to_owned(),
        false => printable(value),
    }
}

/// Overwrites the field with the password in `bytes`, which the file has at offset `from`.
pub(super) fn mask(path: &Path, from: u64, bytes: &mut [u8]) {
    let file = File::open(path).ok().map(BufReader::new);
    let Some(mut reader) = file.and_then(|file| RdbReader::new(file, None).ok()) else {
        return;
    };
    let mut start = reader.position();
    // The field precedes the keys.
    while let Ok(Some(record @ (Record::Aux { .. } | Record::Function(_)))) = reader.next_record() {
        let field = start..reader.position();
        if matches!(&record, Record::Aux { name, value } if is_secret(name, value)) {
            let inside = (from..)
                .zip(&mut *bytes)
                .filter(|(at, _)| field.contains(at));
            inside.for_each(|(_, byte)| *byte = b'*');
        }
        start = field.end;
    }
}

fn is_secret(name: &[u8], value: &[u8]) -> bool {
    name == b"hf-config" && value.starts_with(b"masterauth ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_password_is_hidden() {
        let shown = |value: &str| shown_value(b"hf-config", value.as_bytes());
        assert_eq!(shown("masterauth 1 secret"), "masterauth (redacted)");
        assert_eq!(shown("maxmemory 1 100"), "maxmemory 1 100");
    }

    #[test]
    fn a_hex_dump_lacks_the_password() {
        let mut bytes = b"REDIS0010\xfa\x09hf-config\x0emasterauth 1 x\xfa\x01a\x01b".to_vec();
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), &bytes).expect("written");
        mask(file.path(), 30, &mut bytes[30..]);
        assert_eq!(&bytes[30..], b"*****\xfa\x01a\x01b");
    }
}
