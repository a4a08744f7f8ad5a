//! Tells a bare mount point from an empty directory.
//!
//! The two look alike, so it takes evidence that a file system belongs there: a line in `/etc/fstab`,
//! a mount unit, or an automounter. Without such evidence, a directory is what it seems to be.

use std::ffi::OsString;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{Mode, OFlags};

const FSTAB: &str = "/etc/fstab";
/// Where an administrator's own mount units are.
const UNITS: &str = "/etc/systemd/system";

/// Fails if a path, which need not exist, belongs to a file system that is not mounted.
///
/// # Errors
/// The message names the mount point and the evidence.
pub fn refuse_unmounted(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let existing = path.ancestors().find_map(|it| it.canonicalize().ok());
    let existing = existing.unwrap_or_default();
    let refused = |point: &Path, evidence: &str| {
        let point = point.display();
        Err(io::Error::other(format!(
            "nothing is mounted at {point}, although {evidence}"
        )))
    };
    // Innermost first: what is mounted there hides the mount points above it.
    for point in expected() {
        let resolved = point.path.canonicalize().ok();
        let is_above = |it: &PathBuf| existing.starts_with(it);
        if path.starts_with(&point.path) || resolved.as_ref().is_some_and(is_above) {
            if resolved.is_some_and(|it| !is_bare(&it)) {
                break;
            }
            return refused(&point.path, &format!("{} lists it", point.source.display()));
        }
    }
    match Place::of(&existing) {
        Some(place) if place.is_automounter => refused(&existing, "an automounter serves it"),
        _ => Ok(()),
    }
}

/// A mount point, and the file that names it.
struct Expected {
    path: PathBuf,
    source: PathBuf,
}

/// The mount points of this machine, deepest first.
fn expected() -> Vec<Expected> {
    let of = |source: PathBuf, parse: fn(&str) -> Vec<PathBuf>| {
        let text = fs::read(&source).unwrap_or_default();
        let paths = parse(&String::from_utf8_lossy(&text)).into_iter();
        paths.map(move |path| Expected {
            path,
            source: source.clone(),
        })
    };
    let mut points: Vec<_> = of(FSTAB.into(), points_of_fstab).collect();
    for entry in fs::read_dir(UNITS).into_iter().flatten().flatten() {
        if entry.path().extension().is_some_and(|it| it == "mount") {
            points.extend(of(entry.path(), points_of_unit));
        }
    }
    points.retain(|it| it.path.is_absolute());
    points.sort_by_key(|it| std::cmp::Reverse(it.path.components().count()));
    points
}

fn points_of_fstab(text: &str) -> Vec<PathBuf> {
    let point = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [source, ..] if source.starts_with('#') => None,
        [_, _, "swap" | "ignore", ..] => None,
        // A directory that is bound to itself is the same whether or not it is mounted.
        [source, point, ..] if source != point => Some(unescaped(point)),
        _ => None,
    };
    text.lines().filter_map(point).collect()
}

fn points_of_unit(text: &str) -> Vec<PathBuf> {
    let settings = text.lines().filter_map(|line| line.split_once('='));
    let points = settings.filter(|(name, _)| name.trim() == "Where");
    points.map(|(_, point)| point.trim().into()).collect()
}

/// Whether a directory is merely a part of its parent's file system. Being in the mount table proves
/// nothing, because a service's sandbox binds each writable directory to itself.
fn is_bare(directory: &Path) -> bool {
    let (Some(parent), Some(name)) = (directory.parent(), directory.file_name()) else {
        return false;
    };
    let places = Place::of(directory).zip(Place::of(parent));
    // A subvolume of Btrfs may be mounted on its own place, but has a device number of its own.
    let device = |path: &Path| path.metadata().ok().map(|it| it.dev());
    places
        .is_some_and(|(own, above)| own.device == above.device && own.path == above.path.join(name))
        && device(directory) == device(parent)
}

/// Where a directory really is.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    device: String,
    /// From the root of the file system.
    path: PathBuf,
    is_automounter: bool,
}

impl Place {
    /// Takes a canonical path, and triggers its automounter. `None` if `/proc` does not tell.
    fn of(directory: &Path) -> Option<Self> {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let opened = rustix::fs::open(directory, flags, Mode::empty()).ok()?;
        let facts = fs::read_to_string(format!("/proc/self/fdinfo/{}", opened.as_raw_fd())).ok()?;
        let id = facts.lines().find_map(|it| it.strip_prefix("mnt_id:"))?;
        let table = fs::read("/proc/self/mountinfo").ok()?;
        Self::in_table(&String::from_utf8_lossy(&table), id.trim(), directory)
    }

    fn in_table(table: &str, mount_id: &str, directory: &Path) -> Option<Self> {
        let line = table
            .lines()
            .find(|it| it.split(' ').next() == Some(mount_id))?;
        let (mount, file_system) = line.split_once(" - ")?;
        let [_, _, device, root, point, ..] = mount.split(' ').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            device: device.to_owned(),
            path: unescaped(root).join(directory.strip_prefix(unescaped(point)).ok()?),
            is_automounter: file_system.starts_with("autofs "),
        })
    }
}

/// Both tables write white space and backslashes in octal, as in `\040`.
fn unescaped(text: &str) -> PathBuf {
    let mut parts = text.split('\\');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let code = part.split_at_checked(3);
        match code.and_then(|(digits, rest)| Some((u8::from_str_radix(digits, 8).ok()?, rest))) {
            Some((byte, rest)) => bytes.extend([byte].into_iter().chain(rest.bytes())),
            None => bytes.extend(format!("\\{part}").bytes()),
        }
    }
    OsString::from_vec(bytes).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_read_from_fstab_and_units() {
        let fstab = "# nas:/old /old nfs\n\nUUID=1 / ext4 defaults 0 1\n/swapfile /none swap sw\n/srv /srv none bind\n\
                     \tnas:/b\t/mnt/my\\040backups/  nfs nofail\nbroken\n";
        assert_eq!(
            points_of_fstab(fstab),
            ["/", "/mnt/my backups"].map(Path::new)
        );
        let unit = "[Mount]\nWhat=nas:/b\n#Where=/old\nWhere = /mnt/b\n";
        assert_eq!(points_of_unit(unit), [Path::new("/mnt/b")]);
    }

    #[test]
    fn a_directory_that_is_bound_to_itself_stays_in_its_place() {
        let table = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n\
                     12 1 8:1 /mnt/a\\040b /mnt/a\\040b rw shared:1 - ext4 /dev/sda1 rw\n\
                     13 1 0:40 / /net rw - autofs -hosts rw\n";
        let place = |id, path| Place::in_table(table, id, Path::new(path)).expect("listed");
        assert_eq!(place("12", "/mnt/a b"), place("1", "/mnt/a b"));
        assert_ne!(place("13", "/net"), place("1", "/net"));
        assert!(place("13", "/net/nas").is_automounter);
    }

    #[test]
    fn an_ordinary_directory_is_no_mount_point_and_is_not_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        assert!(is_bare(&folder.path().canonicalize().expect("it exists")));
        assert!(!is_bare(Path::new("/proc")) && !is_bare(Path::new("/")));
        refuse_unmounted(&folder.path().join("new/backup")).expect("nothing is expected there");
    }
}
