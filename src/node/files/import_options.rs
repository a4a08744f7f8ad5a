//! The arguments that HOLDFAST IMPORT, SHARD IMPORT and DEBUG RELOAD share.

use std::path::PathBuf;

use holdfast_engine::Args;
use holdfast_files::OnLoss;

/// What an import does with existing data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Present {
    /// The keyspace must be empty.
    #[default]
    Absent,
    /// Existing data is flushed first.
    Flushed,
    /// Existing data stays, but imported keys replace keys of the same name.
    Replaced,
}

impl Present {
    /// Takes FLUSH or REPLACE from the arguments, if one comes next.
    pub(crate) fn accept(args: &mut Args<'_>) -> Self {
        if args.accept("FLUSH") {
            Self::Flushed
        } else if args.accept("REPLACE") {
            Self::Replaced
        } else {
            Self::Absent
        }
    }
}

/// The arguments of HOLDFAST IMPORT.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImportOptions {
    /// A file or a directory.
    pub(crate) path: PathBuf,
    /// What to do with existing data.
    pub(crate) present: Present,
    pub(crate) on_loss: OnLoss,
}

/// Takes ALLOWLOSS from the arguments, if it comes next.
pub(crate) fn accept_loss(args: &mut Args<'_>) -> OnLoss {
    match args.accept("ALLOWLOSS") {
        true => OnLoss::Allow,
        false => OnLoss::Refuse,
    }
}
