//! Builds Lua 5.1 from the sources in the `lua-src` crate, with the changes in [`PATCHES`].
//!
//! Cargo ignores `[patch]` in a packaged crate, so the sources are copied and edited here. mlua's
//! `vendored` feature may stay on, as any other crate in the program could enable it anyway. This
//! library comes earlier in the link and is linked whole, so it supplies every Lua symbol.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// File, original text, replacement. The original must occur exactly once.
const PATCHES: &[(&str, &str, &str)] = &[
    // Hash every byte of a string, as Redis does. Stock Lua samples 32 bytes, so long strings that
    // differ in a few places share one bucket and interning them takes quadratic time.
    ("lstring.c", "step = (l>>5)+1;", "step = 1;"),
    // The logarithm of a negative number is the NaN of `0/0`, as in Redis on glibc 2.29 and later. The
    // portable packages call an older version of `log`, whose NaN has the other sign.
    (
        "lmathlib.c",
        "lua_pushnumber(L, log(luaL_checknumber(L, 1)));",
        "lua_Number x = luaL_checknumber(L, 1); lua_pushnumber(L, x < 0 ? (x - x) / (x - x) : log(x));",
    ),
    // CVE-2025-46819. The level of a long bracket, and the offsets that follow from it, overflow an `int`.
    (
        "llex.c",
        "int skip_sep (LexState *ls) {\n  int count",
        "ptrdiff_t skip_sep (LexState *ls) {\n  ptrdiff_t count",
    ),
    ("llex.c", "seminfo, int sep)", "seminfo, ptrdiff_t sep)"),
    (
        "llex.c",
        "== '[') {\n          int sep",
        "== '[') {\n          ptrdiff_t sep",
    ),
    (
        "llex.c",
        "case '[': {\n        int sep",
        "case '[': {\n        ptrdiff_t sep",
    ),
    // The same CVE. An error before the first token looks up the name of the current one.
    (
        "llex.c",
        "ls->linenumber = 1;",
        "ls->linenumber = 1; ls->t.token = 0;",
    ),
    // Let Rust catch an error, return from its own frames, and then pass the error on. Unlike
    // `lua_pcall`, this makes no call frame, and the script's message handler sees the error where it arose.
    (
        "lapi.c",
        "LUA_API int lua_error (",
        "LUA_API int lua_try (lua_State *L, Pfunc work, void *data, int taken) {
            return luaD_pcall(L, work, data, savestack(L, L->top - taken), L->errfunc);
        }
        LUA_API void lua_rethrow (lua_State *L, int status) { luaD_throw(L, status); }
        LUA_API int lua_error (",
    ),
    // Like `lua_checkstack`, but the arguments of a function do not count against a limit.
    (
        "lapi.c",
        "LUA_API void lua_xmove (",
        "LUA_API void lua_reserve (lua_State *L, int size) {
            luaD_checkstack(L, size);
            if (L->ci->top < L->top + size) L->ci->top = L->top + size;
        }
        LUA_API void lua_xmove (",
    ),
];

/// Set when this program runs as its own child, to the directory for the dependency lists.
const LIST_INTO: &str = "HOLDFAST_LUA_LIST_INTO";

fn main() -> Result<(), Box<dyn Error>> {
    if let Some(directory) = env::var_os(LIST_INTO) {
        // Only the compiler's output matters: archiving text files may well fail.
        let listed = lua_src::Build::new()
            .out_dir(directory)
            .try_build(lua_src::Lua51);
        return listed.map(drop);
    }
    println!("cargo:rerun-if-changed=build.rs");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let patched = out.join("lua");
    let files = copy_sources(&find_sources(&out.join("listed"))?, &patched)?;
    apply_patches(&patched)?;
    cc::Build::new()
        .files(files)
        .define("LUA_USE_LINUX", None)
        // Lua's range checks, such as the one in `unpack`, assume that signed overflow wraps.
        // Without this flag the optimizer deletes them.
        .flag("-fwrapv")
        .warnings(false)
        .link_lib_modifier("+whole-archive")
        .try_compile("holdfast_lua51")?;
    Ok(())
}

/// Finds the directory of Lua's sources, which `lua-src` does not export. Runs its build with
/// `-MM`, so that the compiler writes each file's dependency list instead of an object file.
fn find_sources(listed: &Path) -> Result<PathBuf, Box<dyn Error>> {
    let flags = env::var("CFLAGS").unwrap_or_default();
    let child = Command::new(env::current_exe()?)
        .env(LIST_INTO, listed)
        .env("CFLAGS", format!("{flags} -MM"))
        .output()?;
    for entry in fs::read_dir(listed.join("lib")).into_iter().flatten() {
        let path = entry?.path();
        if path.to_string_lossy().ends_with("lapi.o")
            && let Some(directory) = directory_of(&fs::read_to_string(path)?, "/lapi.c")
        {
            return Ok(directory);
        }
    }
    let output = [child.stdout, child.stderr].concat();
    let output = String::from_utf8_lossy(&output);
    Err(format!("the C compiler did not list Lua's sources: {output}").into())
}

/// The directory of a make rule's first prerequisite, if that ends in `file`.
fn directory_of(rule: &str, file: &str) -> Option<PathBuf> {
    let (_, prerequisites) = rule.split_once(".o:")?;
    let (directory, _) = prerequisites.split_once(file)?;
    let directory = directory.trim_start_matches([' ', '\\', '\n']);
    let unescaped = directory.replace("\\ ", " ").replace("\\#", "#");
    Some(unescaped.replace("$$", "$").into())
}

/// Returns the paths of the copied C files.
fn copy_sources(from: &Path, to: &Path) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    fs::create_dir_all(to)?;
    let mut files = Vec::new();
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        // Not `fs::copy`, which would keep the permissions of read-only sources.
        fs::write(&copy, fs::read(entry.path())?)?;
        if copy.extension().is_some_and(|extension| extension == "c") {
            files.push(copy);
        }
    }
    files.sort();
    Ok(files)
}

fn apply_patches(directory: &Path) -> Result<(), Box<dyn Error>> {
    for (file, original, replacement) in PATCHES {
        let path = directory.join(file);
        let text = fs::read_to_string(&path)?;
        if text.matches(original).count() != 1 {
            return Err(format!("{file} does not contain `{original}` exactly once").into());
        }
        fs::write(&path, text.replace(original, replacement))?;
    }
    Ok(())
}
