//! The backups that share a location after takeovers, and which of them a reader gets.
//!
//! Generation 1 is the backup at the location itself. Each later one is an ordinary backup in
//! `generations/<number>`, of the database that continues the one before. Only the newest is written.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::BackupError;
use super::manifest::{self, MANIFEST_NAME, Manifest, ROOT_NAME};
use super::span::Span;
use super::store::{self, Access, Store};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::report::shown_path;
use crate::base::stdio::note;

pub(super) const FOLDER: &str = "generations";
pub(crate) const FIRST: u32 = 1;

/// The numbers of the generations at a location, in order. Expired ones are included.
pub(crate) fn numbers(top: &dyn Store) -> Result<Vec<u32>, BackupError> {
    let mut numbers = vec![FIRST];
    if !manifest::may_have_successors(top)? {
        return Ok(numbers);
    }
    for name in top.folders(FOLDER)? {
        let number = name.parse::<u32>().ok();
        // A crash can leave an empty folder in a directory.
        let has = |object| top.get(&format!("{FOLDER}/{name}/{object}"));
        if let Some(number) = number.filter(|it| *it > FIRST && it.to_string() == name)
            && (has(ROOT_NAME)?.is_some() || has(MANIFEST_NAME)?.is_some())
        {
            numbers.push(number);
        }
    }
    numbers.sort_unstable();
    Ok(numbers)
}

pub(crate) fn newest(top: &dyn Store) -> Result<u32, BackupError> {
    Ok(numbers(top)?.pop().unwrap_or(FIRST))
}

/// The store of a generation. `top` is that of the location.
pub(crate) fn open(
    top: &Arc<dyn Store>,
    number: u32,
    access: &Access,
) -> Result<Arc<dyn Store>, DoctorError> {
    match number {
        FIRST => Ok(Arc::clone(top)),
        _ => store::open(&path_of(top.location(), number), access),
    }
}

/// Replaces the root object of a location with later generations, if it is lost. Otherwise an
/// older release could write one that hides them.
pub(crate) fn keep_top_root(top: &Arc<dyn Store>, access: &Access) -> Result<(), BackupError> {
    if top.get(ROOT_NAME)?.is_none()
        && let Some(&next) = numbers(&**top)?.get(1)
    {
        manifest::replace_top_root(&**top, &*open(top, next, access)?)?;
    }
    Ok(())
}

/// The path by which a user names one generation.
pub(crate) fn path_of(location: &Path, number: u32) -> PathBuf {
    location.join(FOLDER).join(number.to_string())
}

/// Whether a store is any generation at this location.
pub(crate) fn is_at(store: &dyn Store, location: &Path) -> bool {
    store.location() == location || store.location().starts_with(location.join(FOLDER))
}

/// The location, if `path` is that of its first generation, which has no folder.
pub(super) fn location_of_first(path: &Path) -> Option<&Path> {
    let location = path.parent()?.parent()?;
    (path == path_of(location, FIRST)).then_some(location)
}

/// A generation that holds writes.
pub(crate) struct Generation {
    number: u32,
    pub(super) path: PathBuf,
    span: Span,
    /// Before this, its database was waiting for its data or loading it.
    imported_ms: Option<i64>,
    /// Its first upload has ended. Until then it may end before the generation that it continues.
    is_complete: bool,
    pub(super) store: Arc<dyn Store>,
}

impl std::fmt::Display for Generation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (first, last) = (utc_text(self.span.first_ms), utc_text(self.span.last_ms));
        let remark = match self.is_complete {
            true => "",
            false => "; its first upload is unfinished",
        };
        write!(
            formatter,
            "{} has {first} to {last}{remark}",
            shown_path(&self.path)
        )
    }
}

/// What a reader gets from a location.
pub(crate) struct Choice {
    pub(crate) store: Arc<dyn Store>,
    /// Its path, if a time has chosen a generation before the newest.
    pub(crate) earlier: Option<PathBuf>,
    pub(crate) others: Vec<Generation>,
    /// Set if the newest state was asked for, and the newest generation cannot give it.
    pub(crate) superseded: Option<Superseded>,
}

/// Another database has taken a location over, and has no backup there yet.
#[derive(serde::Serialize)]
pub(crate) struct Superseded {
    /// The id of that database.
    owner: String,
    pub(crate) warning: String,
}

impl Choice {
    /// Takes the newest complete generation, or with a time the newest that had begun by then.
    /// This reads no encrypted object.
    pub(crate) fn at(
        location: &Path,
        time_ms: Option<i64>,
        access: &Access,
    ) -> Result<Self, BackupError> {
        let top = store::open(location, access)?;
        if let Some(location) = location_of_first(location)
            && top.get(ROOT_NAME)?.is_none()
        {
            return Ok(Self::only(store::open(location, access)?));
        }
        let numbers = numbers(&*top)?;
        let [_, .., newest] = numbers[..] else {
            return Ok(Self::only(top));
        };
        let (mut all, mut first_lacking) = (Vec::new(), u32::MAX);
        for number in numbers {
            let store = open(&top, number, access)?;
            // Its log reaches back beyond the writes that it has lost, and so may those after it.
            if let Some(at) = time_ms
                && manifest::outage_ms(&*store)?.is_some_and(|it| it.contains(&at))
            {
                first_lacking = first_lacking.min(number);
            }
            let manifest = Manifest::read(&*store)?.0;
            all.extend(Span::of(&*store)?.map(|span| Generation {
                number,
                path: path_of(location, number),
                span,
                imported_ms: manifest.as_ref().and_then(|it| it.imported_ms),
                is_complete: manifest.is_none_or(|it| !it.is_catching_up),
                store,
            }));
        }
        let begin_ms = |it: &Generation| it.span.first_ms.max(it.imported_ms.unwrap_or(0));
        let has_begun = |it: &Generation| {
            it.number < first_lacking && time_ms.is_none_or(|at| begin_ms(it) <= at)
        };
        let position = all.iter().rposition(|it| it.is_complete && has_begun(it));
        let Some(position) = position.or_else(|| all.iter().position(|it| it.is_complete)) else {
            return Ok(Self::only(open(&top, newest, access)?));
        };
        let chosen = all.remove(position);
        let owner = manifest::log_id(&*open(&top, newest, access)?)?.unwrap_or_default();
        let superseded = (time_ms.is_none() && chosen.number != newest).then(|| {
            let warning = format!(
                "another database has taken this location over, but has not finished its first upload; \
                 this is the backup of the one before, without any write of the other ({chosen}); \
                 the other has the id {}",
                owner.escape_debug()
            );
            Superseded { owner, warning }
        });
        Ok(Self {
            store: chosen.store,
            earlier: (time_ms.is_some() && chosen.number != newest).then_some(chosen.path),
            others: all,
            superseded,
        })
    }

    /// Tells the user about the generations that are not read.
    pub(crate) fn note_others(&self) {
        for other in &self.others {
            note(&format!("another generation is not read: {other}"));
        }
        if let Some(path) = self.earlier.as_deref().map(shown_path) {
            note(&format!(
                "that time is in {path}; name that path to use --to-index, because each generation has its own indexes"
            ));
        }
        if let Some(Superseded { warning, .. }) = &self.superseded {
            note(&format!("WARNING: {warning}"));
        }
    }

    fn only(store: Arc<dyn Store>) -> Self {
        Self {
            store,
            earlier: None,
            others: Vec::new(),
            superseded: None,
        }
    }
}
