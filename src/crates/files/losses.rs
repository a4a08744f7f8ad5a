//! [`Losses`]: what an import or a conversion is known to lack, for both programs.
//!
//! The caller collects all of them before it serves or writes anything, and then calls
//! [`Losses::accept`] once. So a refusal names all that its flag would let through.

use std::fmt::{self, Display};
use std::path::Path;

use crate::locate::locate;
use crate::only_part::OnlyPart;
use crate::parts::{Part, Role};
use crate::rivals::{Rival, unfinished_logs};
use crate::scan::{DataSet, Names};

/// What to do about data that is missing or stale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnLoss {
    /// Stop, and list it.
    #[default]
    Refuse,
    /// Go on without it: `--allow-loss` or `ALLOWLOSS`.
    Allow,
}

/// Each loss once, as a clause that names its source and any way around it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Losses(Vec<String>);

impl Losses {
    /// What the data set at `path` lacks, judging by the files beside it. Errors are left to its reader.
    #[must_use]
    pub fn of_path(path: &Path, names: &Names) -> Self {
        let (mut losses, shown) = (Self::default(), path.display());
        // A part that builds on others has wrong values, which no flag accepts.
        let part = OnlyPart::of(path).filter(|it| !it.builds_on_others);
        losses.extend(part.map(|part| format!("{shown}: {part}")));
        // A server begins with the first incremental file, so a later one has had a base.
        let is_late = |part: &Part| part.role == Role::Incremental && part.sequence > 1;
        if let Ok(DataSet::MultiPart(files)) = locate(path, names).map(|it| it.data)
            && files.defect().is_none()
            && (files.parts.iter().find(|it| it.is_named)).is_some_and(is_late)
        {
            losses.add(format!("the manifest of {shown} has no base file"));
        }
        losses.extend(Rival::all_in(path, names));
        losses.extend(unfinished_logs(path).map(|log| {
            let log = log.display();
            format!(
                "{log} is not used, but has writes from while the server was turning appendonly on"
            )
        }));
        losses
    }

    /// Adds a loss, unless it is listed already.
    pub fn add(&mut self, loss: impl Display) {
        let loss = loss.to_string();
        if !self.0.contains(&loss) {
            self.0.push(loss);
        }
    }

    /// Whether nothing is known to be lost.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The losses, in the order in which they were found.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns the losses that the user has accepted, for the caller to report.
    ///
    /// # Errors
    /// There are some, and they are not allowed.
    pub fn accept(self, on_loss: OnLoss) -> Result<Self, Lossy> {
        match self.is_empty() || on_loss == OnLoss::Allow {
            true => Ok(self),
            false => Err(Lossy(self)),
        }
    }
}

impl<L: Display> Extend<L> for Losses {
    fn extend<I: IntoIterator<Item = L>>(&mut self, losses: I) {
        losses.into_iter().for_each(|loss| self.add(loss));
    }
}

/// The refusal of some losses. `Display` lists them in one line.
#[derive(Debug, thiserror::Error)]
pub struct Lossy(pub Losses);

impl Display for Lossy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("data would be missing or stale:")?;
        for (number, loss) in (1..).zip(self.0.iter()) {
            write!(out, " ({number}) {loss}.")?;
        }
        out.write_str(" To accept all of this, add --allow-loss, or ALLOWLOSS to a command")
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_refusal_lists_each_loss_once() {
        let mut losses = Losses::default();
        assert!(losses.clone().accept(OnLoss::Refuse).is_ok());
        losses.extend(["a", "b", "a"]);
        assert_eq!(losses.clone().accept(OnLoss::Allow).unwrap(), losses);
        let refusal = losses.accept(OnLoss::Refuse).unwrap_err().to_string();
        assert!(refusal.contains(": (1) a. (2) b. To accept"), "{refusal}");
    }

    #[test]
    fn a_lost_base_and_an_unfinished_log_are_losses() {
        let set = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
        for (sequence, unfinished, want) in [(1, "", 0), (2, "", 1), (1, set, 1), (2, set, 2)] {
            let folder = tempfile::tempdir().unwrap();
            let put = |name: &str, text: &str| fs::write(folder.path().join(name), text).unwrap();
            let log = format!("appendonly.aof.{sequence}.incr.aof");
            let manifest = format!("file {log} seq {sequence} type i\n");
            put(&log, set);
            put("appendonly.aof.manifest", &manifest);
            put("temp-appendonly.aof.incr", unfinished);
            let losses = Losses::of_path(folder.path(), &Names::default());
            assert_eq!(losses.iter().count(), want, "{losses:?}");
        }
    }
}
