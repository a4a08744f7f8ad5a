//! `--for SERVER`: writes a directory that a server starts from, whatever its `appendonly` says.
//!
//! With `appendonly yes` a server ignores `dump.rdb` and starts empty, so the directory also has the
//! same data as the base of an append-only file.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use clap::builder::{PossibleValue, TypedValueParser};
use clap::{Arg, Command, ValueEnum};
use holdfast_files::OnlyPart;
use holdfast_formats::aof::{Manifest, ManifestFile};

use super::cluster_file;
use crate::base::error::DoctorError;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::output_file::{OutputFile, give_to_owner_of};
use crate::base::output_folder::OutputFolder;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::note;
use crate::base::target::{Action, Target, Verdict};
use crate::encode::format::Form;
use crate::inputs::aof::layout::Layout;
use crate::inputs::detect::{RDB_NAME, place_of};
use crate::inputs::rdb;
use crate::model::server_version::{Product, ServerVersion};
use crate::ops::selection::is_standard_output;

/// The default names of the servers.
const AOF_FOLDER: &str = "appendonlydir";
pub(super) const AOF: &str = "appendonly.aof";

/// The oldest major version that loads RDB 9.
const MAJOR_MIN: u32 = 5;

/// A server to write a directory for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Server {
    /// Redis 5.0 to 6.2
    #[value(name = "redis-6.2")]
    Redis6_2,
    /// Redis 7.0
    #[value(name = "redis-7.0")]
    Redis7_0,
    /// Redis 7.2
    #[value(name = "redis-7.2")]
    Redis7_2,
    /// Redis 7.4 to 8.6
    #[value(name = "redis-7.4")]
    Redis7_4,
    /// Redis 8.8 and 8.10
    #[value(name = "redis-8.8")]
    Redis8_8,
    /// Redis 8.12 and newer
    #[value(name = "redis-8.12")]
    Redis8_12,
    /// Valkey 7.2 and 8
    #[value(name = "valkey-8")]
    Valkey8,
    /// Valkey 9.0 and 9.1
    #[value(name = "valkey-9")]
    Valkey9,
    /// Valkey 9.2 and newer
    #[value(name = "valkey-9.2")]
    Valkey9_2,
}

impl Server {
    /// The server that wrote an RDB file, if the file says so.
    pub(super) fn of_file(path: &Path) -> Option<Self> {
        ServerVersion::of_file(path).map(Self::of)
    }

    /// The newest format that a version loads. RDB 13 and 15, of Redis 8.6 and 8.10, are not written.
    const fn of(version: ServerVersion) -> Self {
        match (version.product, version.major, version.minor) {
            (Product::Valkey, ..9, _) => Self::Valkey8,
            (Product::Valkey, 9, ..2) => Self::Valkey9,
            (Product::Valkey, ..) => Self::Valkey9_2,
            (_, ..7, _) => Self::Redis6_2,
            (_, 7, ..2) => Self::Redis7_0,
            (_, 7, 2 | 3) => Self::Redis7_2,
            (_, 7, _) | (_, 8, ..8) => Self::Redis7_4,
            (_, 8, ..12) => Self::Redis8_8,
            _ => Self::Redis8_12,
        }
    }

    pub(super) const fn form(self) -> Form {
        match self {
            Self::Redis6_2 => Form::Rdb9,
            Self::Redis7_0 => Form::Rdb10,
            Self::Redis7_2 | Self::Valkey8 => Form::Rdb11,
            Self::Redis7_4 => Form::Rdb12,
            Self::Redis8_8 => Form::Rdb14,
            Self::Redis8_12 => Form::Rdb17,
            Self::Valkey9 => Form::Valkey80,
            Self::Valkey9_2 => Form::Valkey81,
        }
    }

    pub(super) const fn target(self) -> Target {
        match self {
            Self::Redis6_2 => Target::Redis6_2,
            Self::Redis7_0 => Target::Redis7_0,
            Self::Redis7_2 => Target::Redis7_2,
            Self::Redis7_4 | Self::Redis8_8 | Self::Redis8_12 => Target::Redis8,
            Self::Valkey8 => Target::Valkey8,
            Self::Valkey9 | Self::Valkey9_2 => Target::Valkey9,
        }
    }

    pub(super) const fn program(self) -> &'static str {
        match self {
            Self::Valkey8 | Self::Valkey9 | Self::Valkey9_2 => "valkey-server",
            _ => "redis-server",
        }
    }

    /// Calls `write` with the path for the RDB file, and completes the directory if it creates one.
    /// It gets the owner of `input`. Also returns the highest database in it.
    pub(super) fn write_folder(
        self,
        input: &Path,
        output: &Path,
        interrupt: &Interrupt,
        write: impl FnOnce(&Path) -> Result<Shortfall, DoctorError>,
    ) -> Result<(Shortfall, u64), DoctorError> {
        if is_standard_output(output) {
            return Err(DoctorError::Usage(
                "--for writes a directory, so --output needs a path".into(),
            ));
        }
        let (data, folder) = (place_of(input)?, OutputFolder::create(output)?);
        let dump = folder.temporary_path().join(RDB_NAME);
        let mut shortfall = write(&dump)?;
        // The last words of every command name a part.
        if OnlyPart::of(input).is_some_and(|part| part.folder.is_some()) {
            shortfall = shortfall.and(Outcome::Damaged.into());
        }
        let mut last_database = 0;
        if dump.exists() {
            let (verdicts, last) = rdb::verdicts_and_last_database(&dump, interrupt)?;
            last_database = last;
            // The command that starts the server raises the number of databases.
            let refusal = self.refusal_in(&verdicts);
            match last < rdb::DATABASES {
                true => shortfall = shortfall.with(refusal),
                false => refusal
                    .iter()
                    .for_each(|it| note(&format!("warning: {it}"))),
            }
            let base = File::open(&dump).map_err(DoctorError::io("open", &dump))?;
            match self {
                Self::Redis6_2 => put(&dump.with_file_name(AOF), base)?,
                _ => write_aof_folder(&dump.with_file_name(AOF_FOLDER), base)?,
            }
            shortfall = shortfall.with(self.copy_cluster_file(&data, folder.temporary_path())?);
            give_to_owner_of(input, folder.temporary_path())?;
            folder.finish()?;
        }
        Ok((shortfall, last_database))
    }

    /// Without this file, a cluster node starts with a new id, and without its slots and peers.
    /// Returns why files were not copied.
    fn copy_cluster_file(self, data: &Path, folder: &Path) -> Result<Vec<String>, DoctorError> {
        let layout = Layout::of(data).ok();
        let base = layout
            .as_ref()
            .and_then(|it| Some(it.path(it.believed().first()?)));
        let multi_part = layout.filter(Layout::is_multi_part).map(|it| it.folder);
        let Some(data) = multi_part.or_else(|| base.clone()) else {
            return Ok(Vec::new());
        };
        match &cluster_file::beside(&data)[..] {
            [(path, text)] => {
                let text = match base.and_then(|it| Self::of_file(&it)) == Some(self) {
                    true => text.clone(),
                    false => cluster_file::for_any_version(text),
                };
                put(
                    &folder.join(path.file_name().unwrap_or_default()),
                    text.as_bytes(),
                )?;
                note(&format!(
                    "{} is copied too. With the old node's configuration, the server takes its id and \
                     slots in the cluster, so stop that node first",
                    shown_path(path)
                ));
Ok(Vec::new())
            }
            several => Ok(Vec::from_iter(several.iter().map(|(path, _)| {
                format!(
                    "{} is not copied, because there are several; a cluster node needs its own to keep its id and slots",
                    shown_path(path)
                )
            }))),
        }
    }

    /// Why this server does not start. Also says if it would drop keys.
    fn refusal_in(self, verdicts: &[Verdict]) -> Option<String> {
        match &verdicts
            .iter()
            .find(|it| it.target == self.target())?
            .action
        {
            Action::Refuses { reason } => {
                return Some(format!(
                    "with default settings the server does not start: {reason}"
                ));
            }
            Action::Loads {
                keys,
                expired: expired @ 1..,
                ..
            } => note(&format!(
                "{expired} of the keys have expired, so the server keeps only {keys}; \
                 `convert` with --shift-ttls or --drop-ttls keeps them all"
            )),
            _ => {}
        }
        None
    }
}

/// Takes every version by its own name. The most similar of the listed names may be too new for it.
#[derive(Clone)]
pub(super) struct ServerParser;

impl TypedValueParser for ServerParser {
    type Value = Server;

    fn parse_ref(
        &self,
        command: &Command,
        argument: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Server, clap::Error> {
        let parse = |name: &str| {
            let version = ServerVersion::parse(name).filter(|it| it.major >= MAJOR_MIN);
            version.map(Server::of).ok_or(
                "expected redis-VERSION from 5.0 on, or valkey-VERSION, such as redis-8.2; \
                 Holdfast takes any RDB file with --import",
            )
        };
        parse.parse_ref(command, argument, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let servers = Server::value_variants().iter();
        Some(Box::new(servers.filter_map(Server::to_possible_value)))
    }
}

fn write_aof_folder(path: &Path, base: File) -> Result<(), DoctorError> {
    let folder = OutputFolder::create(path)?;
    let place = |ending| folder.temporary_path().join(format!("{AOF}.{ending}"));
    let add = |ending, bytes: &mut dyn Read| {
        put(&place(ending), bytes).map(|()| ManifestFile {
            name: format!("{AOF}.{ending}").into_bytes(),
            sequence: 1,
            ..ManifestFile::default()
        })
    };
    let manifest = Manifest {
        base: Some(add("1.base.rdb", &mut &base)?),
        incremental: vec![add("1.incr.aof", &mut io::empty())?],
        ..Manifest::default()
    };
    put(&place("manifest"), &*manifest.to_bytes())?;
    folder.finish()
}

fn put(path: &Path, mut bytes: impl Read) -> Result<(), DoctorError> {
    let mut file = OutputFile::create(path)?;
    io::copy(&mut bytes, &mut file).map_err(DoctorError::io("write", path))?;
    file.finish()
}
