//! `--for SERVER`: writes a directory that a server starts from, whatever its `appendonly` says.
//!
//! With `appendonly yes` a server ignores `dump.rdb` and starts empty, so the directory also has the
//! same data as the base of an append-only file.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use clap::ValueEnum;
use holdfast_formats::aof::{Manifest, ManifestFile};

use crate::base::error::DoctorError;
use crate::base::output_file::OutputFile;
use crate::base::output_folder::OutputFolder;
use crate::base::progress::Interrupt;
use crate::base::stdio::note;
use crate::base::target::{Action, Target, Verdict};
use crate::encode::format::Form;
use crate::inputs::detect::RDB_NAME;
use crate::inputs::rdb;
use crate::ops::selection::is_standard_output;

/// The default names of the servers.
const AOF_FOLDER: &str = "appendonlydir";
pub(super) const AOF: &str = "appendonly.aof";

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
    /// Redis 8.8 and newer
    #[value(name = "redis-8.8")]
    Redis8_8,
    /// Valkey 7.2 and 8
    #[value(name = "valkey-8")]
    Valkey8,
    /// Valkey 9
    #[value(name = "valkey-9", alias = "valkey-9.1")]
    Valkey9,
}

impl Server {
    /// The server that wrote an RDB file, if the file says so.
    pub(super) fn of_file(path: &Path) -> Option<Self> {
        let [valkey, redis] = holdfast_files::leading_fields(path, [b"valkey-ver", b"redis-ver"]);
        let version = std::str::from_utf8(valkey.as_ref().or(redis.as_ref())?).ok()?;
        let mut numbers = version
            .split('.')
            .map_while(|number| number.parse::<u32>().ok());
        Some(match (valkey.is_some(), numbers.next()?, numbers.next()?) {
            (true, ..9, _) => Self::Valkey8,
            (true, ..) => Self::Valkey9,
            (_, ..7, _) => Self::Redis6_2,
            (_, 7, ..2) => Self::Redis7_0,
            (_, 7, 2 | 3) => Self::Redis7_2,
            (_, 7, _) | (_, 8, ..8) => Self::Redis7_4,
            _ => Self::Redis8_8,
        })
    }

    pub(super) const fn form(self) -> Form {
        match self {
            Self::Redis6_2 => Form::Rdb9,
            Self::Redis7_0 => Form::Rdb10,
            Self::Redis7_2 | Self::Valkey8 => Form::Rdb11,
            Self::Redis7_4 => Form::Rdb12,
            Self::Redis8_8 => Form::Rdb14,
            Self::Valkey9 => Form::Valkey80,
        }
    }

    pub(super) const fn target(self) -> Target {
        match self {
            Self::Redis6_2 => Target::Redis6_2,
            Self::Redis7_0 => Target::Redis7_0,
            Self::Redis7_2 => Target::Redis7_2,
            Self::Redis7_4 | Self::Redis8_8 => Target::Redis8,
            Self::Valkey8 => Target::Valkey8,
            Self::Valkey9 => Target::Valkey9,
        }
    }

    pub(super) const fn program(self) -> &'static str {
        match self {
            Self::Valkey8 | Self::Valkey9 => "valkey-server",
            _ => "redis-server",
        }
    }

    /// Calls `write` with the path for the RDB file, and completes the directory if it creates one.
    /// Also returns the highest database in it.
    pub(super) fn write_folder<T>(
        self,
        output: &Path,
        interrupt: &Interrupt,
        write: impl FnOnce(&Path) -> Result<T, DoctorError>,
    ) -> Result<(T, u64), DoctorError> {
        if is_standard_output(output) {
            return Err(DoctorError::Usage(
                "--for writes a directory, so --output needs a path".into(),
            ));
        }
        let folder = OutputFolder::create(output)?;
        let dump = folder.temporary_path().join(RDB_NAME);
        let written = write(&dump)?;
        let mut last_database = 0;
        if dump.exists() {
            let (verdicts, last) = rdb::verdicts_and_last_database(&dump, interrupt)?;
            last_database = last;
            self.warn_of(&verdicts);
            let base = File::open(&dump).map_err(DoctorError::io("open", &dump))?;
            match self {
                Self::Redis6_2 => put(&dump.with_file_name(AOF), base)?,
                _ => write_aof_folder(&dump.with_file_name(AOF_FOLDER), base)?,
            }
            folder.finish()?;
        }
        Ok((written, last_database))
    }

    fn warn_of(self, verdicts: &[Verdict]) {
        let own = verdicts.iter().find(|it| it.target == self.target());
        match own.map(|it| &it.action) {
            Some(Action::Refuses { reason }) => note(&format!(
                "warning: with default settings the server does not start: {reason}"
            )),
            Some(Action::Loads {
                keys,
                expired: expired @ 1..,
                ..
            }) => note(&format!(
                "{expired} of the keys have expired, so the server keeps only {keys}; \
                 `convert` with --shift-ttls or --drop-ttls keeps them all"
            )),
            _ => {}
        }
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
