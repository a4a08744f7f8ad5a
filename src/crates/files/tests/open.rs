//! How files in other forms are read or refused.

use std::assert_matches;
use std::io::{Read, Write};

use super::{SET, directory, rdb};
use crate::{Cause, Decoding, FilesError, Tail, has_commands_after_rdb, has_valid_checksum, open};

fn good() -> Vec<u8> {
    rdb(1, b"\xfe\x00\x00\x01k\x06a\nb\r\n\r")
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).expect("memory");
    encoder.finish().expect("memory")
}

fn with_crlf(bytes: &[u8]) -> Vec<u8> {
    bytes
        .split(|byte| *byte == b'\n')
        .collect::<Vec<_>>()
        .join(&b"\r\n"[..])
}

fn tar(contents: &[u8]) -> Vec<u8> {
    let mut header = vec![0; 512];
    header[..9].copy_from_slice(b"REDIS.rdb");
    header[148..156].fill(b' ');
    header[257..265].copy_from_slice(b"ustar\x0000");
    let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
    header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    [&header, contents].concat()
}

fn read(bytes: &[u8]) -> Result<(Vec<u8>, Vec<Decoding>), FilesError> {
    let dir = directory(&[("input", bytes)]);
    let path = dir.path().join("input");
    let mut opened = open(&path)?;
    let mut decoded = Vec::new();
    opened
        .read_to_end(&mut decoded)
        .map_err(FilesError::io(&path))?;
    Ok((decoded, opened.decodings))
}

#[test]
fn compressed_and_converted_files_read_as_the_original() {
    let good = good();
    for (bytes, want) in [
        (good.clone(), &[][..]),
        (gzip(&good), &[Decoding::Gzip]),
        (
            [gzip(&good[..20]), gzip(&good[20..])].concat(),
            &[Decoding::Gzip],
        ),
        (
            zstd::encode_all(&good[..], 1).expect("memory"),
            &[Decoding::Zstd],
        ),
        (with_crlf(&good), &[Decoding::CrlfUndone]),
        (
            gzip(&with_crlf(&good)),
            &[Decoding::Gzip, Decoding::CrlfUndone],
        ),
    ] {
        assert_eq!(
            read(&bytes).expect("readable"),
            (good.clone(), want.to_vec())
        );
    }
}

fn compressed_by_valkey(bytes: &[u8]) -> [Vec<u8>; 2] {
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(b"VCS\x01\x01\x00\x01".to_vec());
    lz4.write_all(bytes).expect("memory");
    let zstd = zstd::encode_all(bytes, 1).expect("memory");
    [
        lz4.finish().expect("memory"),
        [b"VCS\x01\x02\x00\x01", &zstd[..]].concat(),
    ]
}

#[test]
fn valkey_compresses_only_the_rdb_data_of_a_file() {
    for image in compressed_by_valkey(&good()) {
        let file = [&image, SET].concat();
        for bytes in [gzip(&file), file] {
            assert_eq!(read(&bytes).expect("readable").0, [&good(), SET].concat());
        }
        for cut in 4..image.len() {
            assert_matches!(read(&image[..cut]), Err(_), "{cut}");
        }
    }
}

#[test]
fn a_truncated_compressed_file_is_an_error_not_a_shorter_file() {
    for whole in [gzip(SET), zstd::encode_all(SET, 1).expect("memory")] {
        for cut in 4..whole.len() {
            let error = read(&whole[..cut]).expect_err("truncated").to_string();
            assert!(error.contains("truncated or damaged"), "{cut}: {error}");
        }
    }
}

#[test]
fn the_cause_of_an_unreadable_file_is_named() {
    let good = good();
    let unchecked = [&good[..good.len() - 8], &[0; 8]].concat();
    let latin1: String = good.iter().map(|byte| char::from(*byte)).collect();
    let utf16 = latin1.encode_utf16().flat_map(u16::to_le_bytes);
    for (bytes, want) in [
        (Vec::new(), Cause::Empty),
        (gzip(b""), Cause::Empty),
        (vec![0; 10_000], Cause::Zeros),
        (b"PK\x03\x04rest".to_vec(), Cause::Zip),
        (tar(&good), Cause::Tar),
        (gzip(&tar(&good)), Cause::Tar),
        (b"BZh91AY".to_vec(), Cause::Compressed("bzip2")),
        (b"\n<!DOCTYPE html>".to_vec(), Cause::Page),
        ([b"\xef\xbb\xbf", SET].concat(), Cause::ByteOrderMark),
        (
            String::from_utf8_lossy(&good).into_owned().into_bytes(),
            Cause::Reencoded("UTF-8"),
        ),
        (latin1.clone().into_bytes(), Cause::Reencoded("UTF-8")),
        (
            [0xff, 0xfe].into_iter().chain(utf16).collect(),
            Cause::Reencoded("UTF-16"),
        ),
        (with_crlf(&unchecked), Cause::LfToCrlf),
        (with_crlf(SET), Cause::LfToCrlf),
        (b"*1\n$4\nPING\n".to_vec(), Cause::CrlfToLf),
    ] {
        let read = read(&bytes);
        assert_matches!(read, Err(FilesError::Unreadable { cause, .. }) if cause == want, "{want:?}: {read:?}");
    }
    let zeroed_start = [&[0; 10_000], &good[..]].concat();
    assert_eq!(read(&zeroed_start).expect("only damaged").0, zeroed_start);
}

#[test]
fn padding_is_distinguished_from_data() {
    for (bytes, want) in [
        (Vec::new(), Tail::None),
        (vec![0; 100_000], Tail::Padding),
        (b"0123456789".repeat(4), Tail::Padding),
        (b"Transfer finished".to_vec(), Tail::Junk),
        (SET.to_vec(), Tail::Data),
        ([&[0; 65_533], SET].concat(), Tail::Data),
        (good(), Tail::Data),
    ] {
        assert_eq!(Tail::of(&bytes[..]).expect("memory"), want);
    }
}

#[test]
fn appended_commands_are_found_and_the_checksum_covers_a_whole_file() {
    let dir = directory(&[
        ("plain", &rdb(1, b"\x00\x01k\x03\r\n$")),
        ("appended", &[&good(), SET].concat()),
    ]);
    for (name, has_commands) in [("plain", false), ("appended", true)] {
        let path = dir.path().join(name);
        assert_eq!(
            has_commands_after_rdb(&path).expect("readable"),
            has_commands
        );
        assert_eq!(has_valid_checksum(&path).expect("readable"), !has_commands);
    }
}
