//! `NameList`: any number of key names with their databases, in bounded memory.

use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write as _};

use tempfile::SpooledTempFile;

use super::error::DoctorError;

/// A longer list goes to a temporary file.
const MEMORY_BYTES_MAX: usize = 1 << 20;
const GROUP_NAMES_MAX: usize = 200;

/// Receives some names of one database.
type EachGroup<'e> = &'e mut dyn FnMut(u64, &[&[u8]]) -> Result<(), DoctorError>;

pub(crate) struct NameList(BufWriter<SpooledTempFile>);

impl NameList {
    pub(crate) fn new() -> Self {
        Self(BufWriter::new(SpooledTempFile::new(MEMORY_BYTES_MAX)))
    }

    pub(crate) fn push(&mut self, database: u64, name: &[u8]) -> Result<(), DoctorError> {
        let header = [database, name.len() as u64].map(u64::to_le_bytes);
        self.0.write_all(header.as_flattened()).map_err(failed)?;
        self.0.write_all(name).map_err(failed)
    }

    pub(crate) fn retain(
        &mut self,
        is_kept: impl Fn(u64, &[u8]) -> bool,
    ) -> Result<(), DoctorError> {
        std::mem::replace(self, Self::new()).for_each_group(&mut |database, names| {
            let mut kept = names.iter().filter(|name| is_kept(database, name));
            kept.try_for_each(|name| self.push(database, name))
        })
    }

    /// Visits the names in order, in groups that suit a pipeline.
    pub(crate) fn for_each_group(mut self, each: EachGroup<'_>) -> Result<(), DoctorError> {
        self.0.rewind().map_err(failed)?;
        let mut reader = BufReader::new(self.0.get_mut());
        let mut next = read(&mut reader).map_err(failed)?;
        while let Some((database, _)) = next {
            let mut names = Vec::new();
            while let Some((_, name)) =
                next.take_if(|it| it.0 == database && names.len() < GROUP_NAMES_MAX)
            {
                names.push(name);
                next = read(&mut reader).map_err(failed)?;
            }
            each(
                database,
                &names.iter().map(Vec::as_slice).collect::<Vec<_>>(),
            )?;
        }
        Ok(())
    }
}

fn read(reader: &mut BufReader<&mut SpooledTempFile>) -> io::Result<Option<(u64, Vec<u8>)>> {
    if reader.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let (mut header, mut name) = ([[0; 8]; 2], Vec::new());
    reader.read_exact(header.as_flattened_mut())?;
    let [database, length] = header.map(u64::from_le_bytes);
    reader.take(length).read_to_end(&mut name)?;
    Ok(Some((database, name)))
}

fn failed(error: io::Error) -> DoctorError {
    DoctorError::io("keep a list of keys in", &std::env::temp_dir())(error)
}
