//! Checks that the snapshots of several shards form one backup: they come from the same consistent
//! cut, and every slot has exactly one owner among them. Used by imports and the doctor.

use std::fmt;

use super::{LAST_SLOT, SlotMap};

/// The snapshot field that names the cut. Only the snapshots of SHARD BACKUP have it.
pub const FIELD: &[u8] = b"hf-backup";

/// One shard's snapshot.
#[derive(Clone, Debug)]
pub struct Part {
    /// The file's name.
    pub name: String,
    /// Its slots.
    pub map: SlotMap,
    /// The value of [`FIELD`].
    pub cut: Option<Vec<u8>>,
}

/// Why a set of snapshots is not a valid backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Two files belong to different deployments.
    Deployments(String, String),
    /// Two files belong to different backups, or only one belongs to a backup.
    Cuts(String, String),
    /// No file owns these slots.
    Unowned {
        /// The first and the last slot.
        slots: (u16, u16),
        /// Their owner according to the newest hint in the files.
        shard: u32,
    },
    /// Two files own these slots.
    OwnedTwice {
        /// The first and the last slot.
        slots: (u16, u16),
        /// The files.
        names: (String, String),
    },
}

/// All defects of a set of snapshots.
pub fn defects(parts: &[Part]) -> Vec<Defect> {
    let mut defects = Vec::new();
    let Some((first, others)) = parts.split_first() else {
        return defects;
    };
    for other in others {
        let (one, another) = (first.name.clone(), other.name.clone());
        if other.map.deployment != first.map.deployment {
            defects.push(Defect::Deployments(one, another));
        } else if other.cut != first.cut {
            defects.push(Defect::Cuts(one, another));
        }
    }
    let slots: Vec<_> = (0..=LAST_SLOT).map(|it| (it, claim(parts, it))).collect();
    for run in slots.chunk_by(|one, next| one.1 == next.1) {
        let slots = (run[0].0, run[run.len() - 1].0);
        match run[0].1 {
            Claim::One => {}
            Claim::None { shard } => defects.push(Defect::Unowned { slots, shard }),
            Claim::Two(one, another) => {
                let names = (one.to_owned(), another.to_owned());
                defects.push(Defect::OwnedTwice { slots, names });
            }
        }
    }
    defects
}

/// Which files own a slot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim<'a> {
    None { shard: u32 },
    One,
    Two(&'a str, &'a str),
}

fn claim(parts: &[Part], slot: u16) -> Claim<'_> {
    let mut owners = parts.iter().filter(|part| part.map.owns(slot));
    match (owners.next(), owners.next()) {
        (Some(one), Some(another)) => Claim::Two(&one.name, &another.name),
        (Some(_), None) => Claim::One,
        (None, _) => {
            let hints = parts.iter().map(|part| part.map.range_of(slot));
            let newest = hints.max_by_key(|range| range.epoch);
            let shard = newest.map_or(0, |range| range.owner);
            Claim::None { shard }
        }
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Deployments(one, another) => {
                write!(formatter, "{one} and {another} of different deployments")
            }
            Self::Cuts(one, another) => {
                write!(formatter, "{one} and {another} of different backups")
            }
            Self::Unowned {
                slots: (first, last),
                shard,
            } => write!(
                formatter,
                "no file with slots {first}-{last} of shard {shard}"
            ),
            Self::OwnedTwice {
                slots: (first, last),
                names: (one, another),
            } => write!(
                formatter,
                "slots {first}-{last} in both {one} and {another}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(parts: &[(&str, &str)]) -> Vec<String> {
        let part = |(&(map, cut), name): (&(&str, &str), &str)| Part {
            name: name.to_owned(),
            map: SlotMap::parse(map.as_bytes()).expect(map),
            cut: Some(cut.into()),
        };
        let parts: Vec<_> = parts.iter().zip(["a", "b"]).map(part).collect();
        defects(&parts).iter().map(Defect::to_string).collect()
    }

    #[test]
    fn a_backup_is_one_cut_with_one_owner_for_each_slot() {
        let one = ("ab 1 strict 0-9:1:1 10-16383:2:2", "x");
        assert_eq!(found(&[one]), ["no file with slots 10-16383 of shard 2"]);
        for (map, cut, want) in [
            ("ab 2 strict 0-9:1:1 10-16383:2:2", "x", None),
            (
                "ab 2 strict 0-9:1:1 10-16383:2:2",
                "y",
                Some("a and b of different backups"),
            ),
            (
                "cd 2 strict 0-9:1:1 10-16383:2:2",
                "x",
                Some("a and b of different deployments"),
            ),
            (
                "ab 2 strict 0-4:1:1 5-16383:2:2",
                "x",
                Some("slots 5-9 in both a and b"),
            ),
            (
                "ab 2 strict 0-9:1:1 10-10:3:3 11-16383:2:2",
                "x",
                Some("no file with slots 10-10 of shard 3"),
            ),
        ] {
            assert_eq!(found(&[one, (map, cut)]), Vec::from_iter(want), "{map}");
        }
    }
}
