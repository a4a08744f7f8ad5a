//! Damage to a snapshot with block checksums loses keys only in the damaged blocks.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;

use holdfast_doctor::base::progress::Interrupt;
use holdfast_doctor::base::report::KeyName;
use holdfast_doctor::inputs::rdb::{Method, RepairPaths, RepairReport, contents, repair};
use holdfast_formats::crc64;
use holdfast_formats::rdb::{
    BlockMark, BlockScan, Compression, KeyAttributes, MarkedBlock, RdbReader, RdbWriter, Record,
};
use proptest::prelude::*;

/// A value size that exceeds the normal block size.
const LONG: usize = 90_000;
const TRAILER_BYTES: usize = 8;

type Keys = BTreeMap<KeyName, u64>;

static SNAPSHOT: LazyLock<Snapshot> = LazyLock::new(Snapshot::new);

/// A snapshot as the server writes them: a database is selected again where a key was captured early.
struct Snapshot {
    bytes: Vec<u8>,
    blocks: Vec<MarkedBlock>,
    keys: Keys,
    /// The block index of each key.
    block_of: HashMap<KeyName, usize>,
}

impl Snapshot {
    fn new() -> Self {
        let bytes = write();
        let mut scan = BlockScan::new(bytes.as_slice());
        let mut blocks = Vec::new();
        while let Some(block) = scan.next_block().expect("memory") {
            assert!(block.is_whole(), "{block:?}");
            blocks.push(block);
        }
        let mut reader = RdbReader::new(bytes.as_slice(), None).expect("own bytes");
        let mut block_of = HashMap::new();
        let mut database = 0;
        while let Some(record) = reader.next_record().expect("own bytes") {
            match record {
                Record::SelectDb(number) => database = number,
                Record::Key(record) => {
                    let at = reader.position();
                    let block = blocks.iter().position(|block| at < block.end);
                    let key = record.key;
                    block_of.insert(KeyName { database, key }, block.expect("marks are behind"));
                }
                _ => {}
            }
        }
        let (keys, ..) = repaired(&bytes);
        assert_eq!(keys.len(), block_of.len());
        Self {
            bytes,
            blocks,
            keys,
            block_of,
        }
    }

    /// Whether `damage` overlaps the key's block or that block's checksum record.
    fn is_touched(&self, key: &KeyName, damage: &Range<usize>) -> bool {
        let block = &self.blocks[self.block_of[key]];
        (damage.start as u64) < block.behind && block.start < damage.end as u64
    }
}

fn write() -> Vec<u8> {
    let mut writer = RdbWriter::with_block_marks(Vec::new(), Compression::None).expect("memory");
    writer.aux(b"redis-ver", b"7.0.15").expect("memory");
    let mut selected = None;
    let mut is_sized = [false; 4];
    for number in 0..1600u32 {
        let database = database_of(number);
        let before = selected.unwrap_or(0);
        writer.mark_block_if_due(before).expect("memory");
        if selected != Some(database) {
            writer.select_db(database).expect("memory");
            let is_sized = &mut is_sized[usize::try_from(database).expect("small")];
            if !std::mem::replace(is_sized, true) {
                let keys = (0..1600).filter(|number| database_of(*number) == database);
                writer.resize_db(keys.count() as u64, 0).expect("memory");
            }
        }
        selected = Some(database);
        put_key(&mut writer, number);
    }
    writer.mark_block(selected.unwrap_or(0)).expect("memory");
    writer.aux(b"hf-keys", b"1600").expect("memory");
    writer.finish().expect("memory")
}

/// Some keys of a later database were captured early.
fn database_of(number: u32) -> u64 {
    match number {
        0..400 if number.is_multiple_of(97) => 3,
        0..700 => 0,
        700..1200 => 1,
        _ => 3,
    }
}

/// Pseudo-random text, so that values are distinct and compress poorly.
fn text(seed: u32, bytes: usize) -> Vec<u8> {
    let mut state = u64::from(seed) * 2 + 1;
    let next = || {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(99);
        b"0123456789abcdefghijklmnopqrstuvwxyz"[(state >> 33) as usize % 36]
    };
    std::iter::repeat_with(next).take(bytes).collect()
}

fn put_key(writer: &mut RdbWriter<Vec<u8>>, number: u32) {
    let attributes = KeyAttributes {
        expires_at_ms: number.is_multiple_of(5).then_some(4_000_000_000_000),
        ..KeyAttributes::default()
    };
    let name = format!("kind{}:{number}", number % 3);
    let mut value = writer.key(name.as_bytes(), attributes).expect("memory");
    match number % 3 {
        // These values fill a whole block.
        0 if number.is_multiple_of(500) => value.string(&text(number, LONG)).expect("memory"),
        0 => value.string(&text(number, 300)).expect("memory"),
        1 => {
            value.set_members(5).expect("memory");
            for member in 0..5 {
                value
                    .member(&text(number * 5 + member, 60))
                    .expect("memory");
            }
        }
        _ => {
            value.hash_pairs(5).expect("memory");
            for field in 0..5 {
                let name = format!("field {field}");
                value
                    .pair(name.as_bytes(), &text(number * 5 + field, 60))
                    .expect("memory");
            }
        }
    }
    value.finish();
}

/// Repairs `bytes`. Returns the good keys, the suspect keys and the report.
fn repaired(bytes: &[u8]) -> (Keys, Keys, RepairReport) {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("bad.rdb");
    fs::write(&path, bytes).expect("a file");
    let paths = RepairPaths {
        output: Some(folder.path().join("good.rdb")),
        suspects: Some(folder.path().join("suspects.rdb")),
        ..RepairPaths::default()
    };
    let report = repair(&path, &paths, &Interrupt::default()).expect("the file can be read");
    let read = |path: &Path| match path.exists() {
        true => contents(path).expect("a file").expect("outputs are good"),
        false => Keys::new(),
    };
    let [good, suspects] = [paths.output, paths.suspects].map(|path| read(&path.expect("given")));
    (good, suspects, report)
}

fn usize_of(number: u64) -> usize {
    usize::try_from(number).expect("small")
}

#[test]
fn a_truncated_snapshot_keeps_all_complete_blocks() {
    let snapshot = &*SNAPSHOT;
    for block in 3..5 {
        let cut = usize_of(snapshot.blocks[block].behind) + 100 * block;
        let (good, _, report) = repaired(&snapshot.bytes[..cut]);
        let is_there = |name: &&KeyName| snapshot.block_of[*name] <= block;
        for name in snapshot.keys.keys().filter(is_there) {
            assert_eq!(good.get(name), snapshot.keys.get(name), "{name:?}");
        }
        assert!(report.may_lack_more, "{report:?}");
    }
}

#[test]
fn a_corrupt_block_mark_loses_no_key() {
    let snapshot = &*SNAPSHOT;
    let offsets = [0, 1, 3, 8, 12, 20, 50, 72];
    for (block, offset) in snapshot.blocks.iter().zip(offsets) {
        let mut bad = snapshot.bytes.clone();
        let at = usize_of(block.end) + offset;
        for byte in &mut bad[at..at + 8] {
            *byte ^= 0x47;
        }
        let (good, suspects, report) = repaired(&bad);
        assert_eq!(good, snapshot.keys, "8 bytes at {offset}: {report:?}");
        assert_eq!((suspects.len(), report.report.keys.lost), (0, 0));
    }
}

/// The overwritten value still parses. Only the next record shows the damage.
#[test]
fn a_value_that_is_changed_beside_damage_is_not_called_good() {
    let snapshot = &*SNAPSHOT;
    let name = b"kind1:586";
    let mut windows = snapshot.bytes.windows(name.len());
    let at = windows.position(|window| window == name).expect("written");
    let mut bad = snapshot.bytes.clone();
    // Spare the type and length bytes before the name.
    bad[at - 200..at - 2].fill(b'x');
    bad[at + name.len()] = 0xff;
    let (good, suspects, _) = repaired(&bad);
    for (name, value) in &good {
        assert_eq!(snapshot.keys.get(name), Some(value), "{name:?}");
    }
    assert!(suspects.keys().any(|name| name.key == b"kind0:585"));
}

/// That digit alone determines the database of the first keys after the damage.
#[test]
fn a_wrong_database_in_a_mark_moves_no_key() {
    let snapshot = &*SNAPSHOT;
    // Where another database is selected in the block, nothing contradicts its mark.
    let of_one_database = (1..snapshot.blocks.len() - 1).filter(|block| {
        let names = snapshot.block_of.iter().filter(|(_, of)| *of == block);
        let databases: BTreeSet<u64> = names.map(|(name, _)| name.database).collect();
        databases.len() == 1
    });
    assert!(of_one_database.clone().count() > 3);
    for block in of_one_database {
        let mut bad = snapshot.bytes.clone();
        let damaged = usize_of(snapshot.blocks[block - 1].end) - 2000;
        bad[damaged..damaged + 300].fill(b'?');
        let digits = " 0000000000000000 ".len();
        let database = usize_of(snapshot.blocks[block].behind) - digits;
        assert!(
            bad[database].is_ascii_digit(),
            "the last digit of a database"
        );
        bad[database] = b'2';
        let (good, ..) = repaired(&bad);
        for (name, value) in &good {
            assert_eq!(
                snapshot.keys.get(name),
                Some(value),
                "{name:?}, block {block}"
            );
        }
    }
}

/// A client that writes a value may be able to predict its offset in a snapshot.
#[test]
fn forged_blocks_within_a_value_are_not_parsed_as_records() {
    let snapshot = &*SNAPSHOT;
    let block = snapshot.blocks[0];
    let mut bytes = snapshot.bytes.clone();
    // The first value is longer than this block's other bytes.
    let (start, end) = (usize_of(block.end) - 80_000, usize_of(block.end) - 5000);
    let ghost = b"\x00\x05ghost\x80";
    let length = u32::try_from(end - start - ghost.len() - 4).expect("small");
    bytes[start..start + ghost.len()].copy_from_slice(ghost);
    bytes[start + ghost.len()..][..4].copy_from_slice(&length.to_be_bytes());
    put_mark(
        &mut bytes,
        start..end,
        BlockMark {
            keys: 1,
            ..block.mark
        },
    );
    put_mark(&mut bytes, 0..usize_of(block.end), block.mark);
    let trailer = bytes.len() - TRAILER_BYTES;
    let sum = crc64(0, &bytes[..trailer]);
    bytes[trailer..].copy_from_slice(&sum.to_le_bytes());
    let (forged, _, report) = repaired(&bytes);
    assert_eq!(
        (report.method, forged.len()),
        (Method::Copied, snapshot.keys.len())
    );

    for damaged in [usize_of(block.end) - 1000, usize_of(block.behind) + 1000] {
        let mut bad = bytes.clone();
        bad[damaged..damaged + 200].fill(b'?');
        let (good, ..) = repaired(&bad);
        for (name, value) in &good {
            assert_eq!(forged.get(name), Some(value), "{name:?}");
        }
        let is_elsewhere = |name: &&KeyName| !snapshot.is_touched(name, &(damaged..damaged + 200));
        for name in forged.keys().filter(is_elsewhere) {
            assert!(good.contains_key(name), "{name:?}");
        }
    }
}

/// Writes a block's checksum record after the block.
fn put_mark(bytes: &mut [u8], block: Range<usize>, mark: BlockMark) {
    let mark = BlockMark {
        start: block.start as u64,
        length: block.len() as u64,
        checksum: crc64(0, &bytes[block.clone()]),
        ..mark
    };
    let head = b"\xfa\x08hf-block\x40\x54";
    let field = [&head[..], mark.encode().as_bytes()].concat();
    bytes[block.end..block.end + field.len()].copy_from_slice(&field);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn keys_in_undamaged_blocks_stay_good_and_unchanged(
        place: prop::sample::Index,
        garbage in proptest::collection::vec(any::<u8>(), 5..400),
    ) {
        let snapshot = &*SNAPSHOT;
        let start = place.index(snapshot.bytes.len() - TRAILER_BYTES - garbage.len());
        let damage = start..start + garbage.len();
        let mut bad = snapshot.bytes.clone();
        bad[damage.clone()].copy_from_slice(&garbage);
        let (good, ..) = repaired(&bad);
        for (name, value) in &snapshot.keys {
            if !snapshot.is_touched(name, &damage) {
                prop_assert_eq!(good.get(name), Some(value), "{:?} after {:?}", name, damage);
            }
        }
        for (name, value) in &good {
            prop_assert_eq!(snapshot.keys.get(name), Some(value), "{:?} after {:?}", name, damage);
        }
    }

    #[test]
    fn small_changes_in_many_blocks_are_all_undone(
        places in proptest::collection::vec((any::<prop::sample::Index>(), 1u8..), 12),
    ) {
        let snapshot = &*SNAPSHOT;
        let mut bad = snapshot.bytes.clone();
        for (block, (place, change)) in snapshot.blocks.iter().zip(places) {
            let start = usize_of(block.start);
            let at = start + place.index(usize_of(block.end) - start - 4);
            for byte in &mut bad[at..at + 4] {
                *byte ^= change;
            }
        }
        let (good, _, report) = repaired(&bad);
        prop_assert_eq!(report.method, Method::Undone);
        prop_assert_eq!(&good, &snapshot.keys);
    }
}
