//! Positions in a replication stream, and the ids under which replicas follow this group.
//!
//! Redis does not announce its version, but it names its last replication id whenever it connects. So
//! the id carries what a former primary reads, and which group it has followed. Any later leader
//! knows both without stored state.

use holdfast_config::ExportTarget;
pub(crate) use holdfast_engine::copies::Position;

use crate::storage::losses::MissingModules;

/// The start of such an id. The index of the format in [`FORMATS`] follows, or `f`.
const PREFIX: &str = "f01dfa57";
/// Comes next, except in the ids of releases before 0.7.0. The missing modules and the group follow.
const MARK: &str = "900d1d";
/// How much of the group's id a replication id holds.
const GROUP_DIGITS: usize = 12;
const FORMATS: [ExportTarget; 6] = [
    ExportTarget::Redis7_0,
    ExportTarget::Redis7_4,
    ExportTarget::Stack,
    ExportTarget::Redis8,
    ExportTarget::Redis8_8,
    ExportTarget::Redis8_12,
];

/// What a former primary reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reader {
    pub(crate) target: ExportTarget,
    pub(crate) missing: MissingModules,
}

/// An id for a replica of `group`. It ends with the start of `unique`, which is in hexadecimal.
pub(crate) fn id_for(reader: Option<Reader>, group: u128, unique: &str) -> String {
    let index = reader.and_then(|reader| FORMATS.iter().position(|it| *it == reader.target));
    let (index, missing) = (index.unwrap_or(0xf), reader.unwrap_or_default().missing.0);
    let group = format!("{group:032x}");
    let mut id = format!("{PREFIX}{index:x}{MARK}{missing:x}{group:.GROUP_DIGITS$}{unique}");
    id.truncate(40);
    id
}

/// The reader in a result of [`id_for`].
pub(crate) fn reader_in(id: &[u8]) -> Option<Reader> {
    let digit = |bytes: &[u8]| char::from(*bytes.first()?).to_digit(16);
    let index = digit(id.strip_prefix(PREFIX.as_bytes())?)?;
    Some(Reader {
        target: *FORMATS.get(usize::try_from(index).ok()?)?,
        missing: MissingModules(after_mark(id).and_then(digit).unwrap_or(0)),
    })
}

/// The start of the group's id in a result of [`id_for`].
pub(crate) fn group_in(id: &[u8]) -> Option<&[u8]> {
    after_mark(id)?.get(1..=GROUP_DIGITS)
}

fn after_mark(id: &[u8]) -> Option<&[u8]> {
    let rest = id.strip_prefix(PREFIX.as_bytes())?.get(1..)?;
    rest.strip_prefix(MARK.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_names_its_reader_and_group_and_an_older_one_only_its_format() {
        let (target, group) = (ExportTarget::Redis8_8, 0x0123_4567_89ab_cdef << 64);
        let reader = |missing| Reader {
            target,
            missing: MissingModules(missing),
        };
        for known in [None, Some(reader(5))] {
            let id = id_for(known, group, &"e".repeat(40));
            assert_eq!((id.len(), reader_in(id.as_bytes())), (40, known));
            assert_eq!(group_in(id.as_bytes()), Some(&b"0123456789ab"[..]));
        }
        let older = format!("f01dfa574{}", "7".repeat(31));
        assert_eq!(reader_in(older.as_bytes()), Some(reader(0)));
        assert_eq!(group_in(older.as_bytes()), None);
    }
}
