//! Chooses the data set that a path stands for, or refuses with the candidates.
//!
//! As in a server with `appendonly yes`, append-only files win over an RDB file. They do not win if
//! the RDB file appears to hold data that they lack.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use holdfast_formats::aof::{self, AofReader, AofStart, AofStep};
use holdfast_formats::parse_i64;
use holdfast_formats::rdb::Record;

use crate::error::FilesError;
use crate::open::open;
use crate::parts::{MANIFEST_ENDING, MultiPart};
use crate::scan::{DataSet, Found, Names, entries_of, scan, without_compression};

/// Redis writes its RDB file at shutdown, after its append-only file. One that is at most this much
/// newer is taken to hold the same data.
pub(crate) const RDB_LATER_MAX: Duration = Duration::from_mins(1);
/// Words in the names that people, the doctor and Holdfast give to copies.
const COPY_WORDS: [&str; 13] = [
    "backup", "bak", "copy", "damaged", "fixed", "old", "orig", "repaired", "saved", "snapshot",
    "suspects", "suspect", "tmp",
];

/// The data set that a path stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Located {
    /// The data set.
    pub data: DataSet,
    /// The other data sets of the directory, which are not read.
    pub others: Vec<PathBuf>,
}

/// Finds the data set for a file, a manifest, a folder of append-only files or a server's directory.
///
/// # Errors
/// The path cannot be read, holds no data set, or holds several and none is clearly the current one.
pub fn locate(path: &Path, names: &Names) -> Result<Located, FilesError> {
    if path.metadata().map_err(FilesError::io(path))?.is_dir() {
        return choose(path, names, &scan(path, names)?);
    }
    let data = match name_of(path).strip_suffix(MANIFEST_ENDING) {
        Some(prefix) => {
            let folder = path
                .parent()
                .filter(|parent| !parent.as_os_str().is_empty());
            let folder = folder.unwrap_or(Path::new("."));
            DataSet::MultiPart(MultiPart::read(folder, prefix, &entries_of(folder)?)?)
        }
        None => DataSet::File(path.to_owned()),
    };
    Ok(Located {
        data,
        others: Vec::new(),
    })
}

fn choose(dir: &Path, names: &Names, found: &Found) -> Result<Located, FilesError> {
    let all = || found.append_only.iter().chain(&found.rdb);
    let ambiguous = |reason: String| FilesError::Ambiguous {
        dir: dir.to_owned(),
        reason,
        candidates: all().map(DataSet::path).collect(),
    };
    let is_append_only_given = names.append_file.is_some() || names.append_dir.is_some();
    let has_original = all().any(|data| is_expected(dir, data, names) || !is_copy(dir, data));
    let narrow = |sets: &'_ [DataSet], is_given: bool| -> Vec<DataSet> {
        let is_decided = is_given && sets.iter().any(|data| is_expected(dir, data, names));
        let is_candidate = |data: &&DataSet| {
            is_expected(dir, data, names) || !(is_decided || has_original && is_copy(dir, data))
        };
        sets.iter().filter(is_candidate).cloned().collect()
    };
    let mut append_only = narrow(&found.append_only, is_append_only_given);
    let mut rivals = narrow(&found.rdb, names.rdb.is_some());
    let has_several_servers = rivals.len() > 1 && !is_append_only_given;
    // Since 7.0, a server with a manifest ignores the single file of the same name.
    if let Some(at) = superseded(&append_only) {
        rivals.push(append_only.remove(at));
    }
    let data = match (&append_only[..], &rivals[..]) {
        ([], []) => return Err(FilesError::Nothing(dir.to_owned())),
        ([], [only]) | ([only], []) => only,
        ([data], _) if !has_several_servers => {
            if !is_expected(dir, data, names) {
                let reason = "it has an RDB file, and append-only files under other names than \
                    `appendfilename` and `appenddirname`";
                return Err(ambiguous(reason.to_owned()));
            }
            for rival in &rivals {
                if let Some(reason) = doubt(data, &rival.path())? {
                    return Err(ambiguous(reason));
                }
            }
            data
        }
        _ => return Err(ambiguous("it holds several data sets".to_owned())),
    };
    let is_name_given = match append_only.is_empty() {
        true => names.rdb.is_some(),
        false => is_append_only_given,
    };
    // The configured names may be meant for the importing node, so the defaults count too.
    if is_name_given && !is_expected(dir, data, names) && !is_expected(dir, data, &Names::default())
    {
        return Err(ambiguous("no data set has the configured name".to_owned()));
    }
    Ok(Located {
        others: all()
            .filter(|other| *other != data)
            .map(DataSet::path)
            .collect(),
        data: data.clone(),
    })
}

/// Whether a server with these names would load the data set.
fn is_expected(dir: &Path, data: &DataSet, names: &Names) -> bool {
    match data {
        DataSet::File(path) => [names.rdb(), names.append_file()].contains(&name_of(path)),
        DataSet::MultiPart(files) => {
            let is_in_folder = files.folder == dir || name_of(&files.folder) == names.append_dir();
            is_in_folder && files.prefix == names.append_file()
        }
    }
}

/// Whether the name of a data set marks it as a copy, such as `dump.old.rdb` or `dump.rdb.gz`.
fn is_copy(dir: &Path, data: &DataSet) -> bool {
    let name = match data {
        DataSet::File(path) => name_of(path),
        DataSet::MultiPart(files) if files.folder == dir => &files.prefix,
        DataSet::MultiPart(files) => name_of(&files.folder),
    };
    let is_copy_word = |word: &[u8]| {
        COPY_WORDS
            .iter()
            .any(|copy| word.eq_ignore_ascii_case(copy.as_bytes()))
    };
    let plain = without_compression(name);
    name.split(|byte| !byte.is_ascii_alphabetic())
        .any(is_copy_word)
        || plain != name && dir.join(std::ffi::OsStr::from_bytes(plain)).exists()
}

/// The index of a single append-only file that has the name of a multi-part AOF.
fn superseded(sets: &[DataSet]) -> Option<usize> {
    let has_prefix = |name: &[u8]| {
        sets.iter()
            .any(|data| matches!(data, DataSet::MultiPart(files) if files.prefix == name))
    };
    sets.iter()
        .position(|data| matches!(data, DataSet::File(path) if has_prefix(name_of(path))))
}

/// Why `rival` may hold data that the append-only files lack.
fn doubt(data: &DataSet, rival: &Path) -> Result<Option<String>, FilesError> {
    let is_first_base = match data {
        // The caller reports the defect, or repairs it.
        DataSet::MultiPart(files) if files.defect().is_some() => return Ok(None),
        DataSet::MultiPart(files) => files.parts.first().is_some_and(|part| part.sequence == 1),
        DataSet::File(_) => true,
    };
    let (files, name) = (data.files(), String::from_utf8_lossy(name_of(rival)));
    let mut last = SystemTime::UNIX_EPOCH;
    for file in &files {
        last = last.max(modified(file)?);
    }
    // After `appendonly no`, Redis leaves its last append-only files behind.
    if let Ok(later) = modified(rival)?.duration_since(last)
        && later > RDB_LATER_MAX
    {
        let seconds = later.as_secs();
        return Ok(Some(format!(
            "{name} was written {seconds} s after the append-only files"
        )));
    }
    // A restart with `appendonly yes` begins an empty AOF, and ignores the RDB file.
    let of_rival = Beginning::of(rival);
    let of_files: Vec<_> = files.iter().map(|file| Beginning::of(file)).collect();
    let began_empty_later = |base: &Beginning| {
        let times = of_rival.created.zip(base.created);
        is_first_base && !base.has_keys && times.is_some_and(|(rival, base)| rival < base)
    };
    Ok(if !of_rival.has_data() {
        None
    } else if !of_files.iter().any(Beginning::has_data) {
        Some(format!(
            "the append-only files are empty, but {name} has keys"
        ))
    } else if of_files.first().is_some_and(began_empty_later) {
        Some(format!(
            "the append-only files began empty after {name} was saved, so they lack its keys"
        ))
    } else {
        None
    })
}

/// Whether a file has a key, a library or a command, or cannot be read far enough to tell.
#[must_use]
pub fn has_data(path: &Path) -> bool {
    Beginning::of(path).has_data()
}

/// What the first records of a file say.
#[derive(Default)]
struct Beginning {
    /// Whether its RDB data has a key or a function library.
    has_keys: bool,
    /// Whether it has a command, or cannot be read far enough to tell.
    has_more: bool,
    /// When its RDB data was written, in Unix seconds.
    created: Option<i64>,
}

impl Beginning {
    fn of(path: &Path) -> Self {
        let mut beginning = Self::default();
        let is_empty = path.metadata().is_ok_and(|metadata| metadata.len() == 0);
        beginning.has_more = !is_empty && beginning.read(path).unwrap_or(true);
        beginning
    }

    /// Returns whether there is a command.
    fn read(&mut self, path: &Path) -> Option<bool> {
        let mut commands = match aof::open(open(path).ok()?, None).ok()? {
            AofStart::Commands(commands) => commands,
            AofStart::Preamble(mut rdb) => {
                while let Some(record) = rdb.next_record().ok()? {
                    match record {
                        Record::Aux { name, value } if name == b"ctime" => {
                            self.created = parse_i64(&value);
                        }
                        Record::Key(_) | Record::Function(_) => {
                            self.has_keys = true;
                            return Some(false);
                        }
                        _ => {}
                    }
                }
                AofReader::after_preamble(rdb)
            }
        };
        loop {
            match commands.next_step().ok()? {
                AofStep::Command => return Some(true),
                AofStep::End(_) => return Some(false),
                AofStep::Timestamp(_) | AofStep::Annotation => {}
            }
        }
    }

    const fn has_data(&self) -> bool {
        self.has_keys || self.has_more
    }
}

fn modified(path: &Path) -> Result<SystemTime, FilesError> {
    let modified = path.metadata().and_then(|metadata| metadata.modified());
    modified.map_err(FilesError::io(path))
}

pub(crate) fn name_of(path: &Path) -> &[u8] {
    path.file_name().unwrap_or_default().as_bytes()
}
