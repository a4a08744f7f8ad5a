//! Damages the files of a server, and makes its system calls lie.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Host, names_in};

/// The files in a folder whose names contain `part`, sorted.
pub(crate) fn files_with(folder: &Path, part: &str) -> Vec<PathBuf> {
    let names = names_in(folder).into_iter();
    let found = names.filter(|name| name.contains(part));
    found.map(|name| folder.join(name)).collect()
}

/// Where `text` first occurs in `bytes`.
pub(crate) fn position_in(bytes: &[u8], text: &str) -> Option<usize> {
    let mut windows = bytes.windows(text.len());
    windows.position(|window| window == text.as_bytes())
}

/// Changes one byte in place. `choose` gets the contents, and returns the position.
pub(crate) fn flip(path: &Path, choose: impl FnOnce(&[u8]) -> usize) {
    let bytes = fs::read(path).expect("a file");
    let at = choose(&bytes);
    let file = File::options().write(true).open(path).expect("a file");
    file.write_all_at(&[!bytes[at]], at as u64)
        .expect("written");
}

/// A host whose server has this C code preloaded.
pub(crate) fn host_with_shim(source: &str) -> Host {
    let host = Host::new("export LD_PRELOAD=./shim.so");
    host.put("shim.c", source);
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o", "shim.so", "shim.c"]);
    let status = compiler.current_dir(host.path("")).status();
    assert!(status.expect("a C compiler").success());
    let readable = fs::Permissions::from_mode(0o755);
    fs::set_permissions(host.path("shim.so"), readable).expect("it exists");
    host
}
