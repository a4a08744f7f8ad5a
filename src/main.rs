//! The server binary: parses the command line, sets up logging and runs the node.

use std::io::Write;
use std::num::NonZeroU8;
use std::process::ExitCode;

use holdfast::platform::allocator::{self, Counting};
use holdfast::platform::logging;
use holdfast::server::{banner, check_config, command_line, mistakes, production, unwritable};
use holdfast_config::kind::Origin;
use holdfast_config::start::Start;
use holdfast_config::{Config, descriptors, process_list};
use holdfast_features as _;
use tempfile::TempDir;
use tracing::{error, warn};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const COMMIT: Option<&str> = holdfast_commit::commit!("");

/// The stack of the command thread: what Linux gives a main thread by default.
const CORE_STACK_BYTES: usize = 8 << 20;

/// Set by `holdfast.service`: the exit status, in place of 1, after which systemd must not restart.
const MISTAKE_VARIABLE: &str = "HOLDFAST_CONFIG_ERROR_STATUS";

fn main() -> ExitCode {
    holdfast_memory::respect_data_limit();
    // Before the first allocations, which would each take 2 MiB. The start repeats it, and logs a failure.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    abort_on_panic();
    #[cfg(all(feature = "mutants", not(feature = "simulation")))]
    if let Err(reason) = enable_mutant() {
        return fail_early(&reason);
    }
    let arguments = Vec::from_iter(std::env::args_os());
    if let Err(error) = process_list::hide_secrets(&arguments) {
        let _ = writeln!(
            std::io::stderr(),
            "holdfast: cannot hide the secrets in the process list: {error}"
        );
    }
    match command_line::parse(arguments.iter().skip(1).cloned(), COMMIT) {
        Ok(Start::Print(text)) => {
            // A closed pipe, as with `--help | head`, is not an error.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Ok(Start::Serve(config)) if config.is_check_only => check(*config),
        Ok(Start::Serve(mut config)) => {
            config.arguments = arguments;
            serve_on_core_thread(*config)
        }
        Err(error) => {
            let failure = fail_early(&error.to_string());
            let status = mistake_status().filter(|_| mistakes::is_in_options(&error));
            status.unwrap_or(failure)
        }
    }
}

/// Aborts the process on any panic. The panic may have left the data half modified, and later
/// writes would carry that into the log. A restart recovers every acknowledged write.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        logging::flush();
        report(panic);
        // Best effort: the panic has been reported already.
        let _ = writeln!(
            std::io::stderr(),
            "holdfast: this is a bug; aborting to protect the data; a restart recovers every acknowledged write"
        );
        std::process::abort();
    }));
}

/// Enables the deliberate bug that `HOLDFAST_MUTANT` names. This takes `--features mutants` and no
/// other: a workspace test build and `--all-features` both include `simulation`.
#[cfg(all(feature = "mutants", not(feature = "simulation")))]
fn enable_mutant() -> Result<(), String> {
    use holdfast_wal::mutants;
    if let Some(name) = std::env::var_os("HOLDFAST_MUTANT") {
        let name = name.to_string_lossy();
        let unknown = || format!("HOLDFAST_MUTANT={name} names no mutant");
        mutants::choose_for_this_process(mutants::named(&name).ok_or_else(unknown)?);
    }
    Ok(())
}

/// Reports a failed start on standard error.
fn fail_early(reason: &str) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "holdfast: {reason}");
    ExitCode::FAILURE
}

fn mistake_status() -> Option<ExitCode> {
    let status: NonZeroU8 = std::env::var(MISTAKE_VARIABLE).ok()?.parse().ok()?;
    Some(status.get().into())
}

/// `--check-config`. Warnings and errors go to standard error, never to `logfile`.
fn check(mut config: Config) -> ExitCode {
    if let Err(error) = logging::set_up(&Config::default()) {
        return fail_early(&format!("cannot start the log thread: {error}"));
    }
    config.warn_of_unfollowed();
    let errors = check_config::errors(&config);
    logging::flush();
    if !errors.is_empty() {
        return fail_early(&errors.join("\nholdfast: "));
    }
    let verdict = match &config.file {
        Some(file) => format!("the configuration is valid: {}", file.display()),
        None => "the configuration is valid".to_owned(),
    };
    let checks = production::report(&config);
    let _ = write!(std::io::stdout(), "{verdict}\n{checks}");
    ExitCode::SUCCESS
}

/// The command thread is not the main thread, because the name of that one is the process name
/// that `pgrep`, `pidof` and systemd show.
fn serve_on_core_thread(config: Config) -> ExitCode {
    let thread = std::thread::Builder::new()
        .name("core".to_owned())
        .stack_size(CORE_STACK_BYTES);
    match thread.spawn(|| serve(config)) {
        Ok(thread) => thread.join().unwrap_or(ExitCode::FAILURE),
        Err(error) => fail_early(&format!("cannot start the command thread: {error}")),
    }
}

/// A `redis-server` without persistence starts empty, and several can run in one directory. Tests rely
/// on both, so such a server gets a temporary `dir`, unless it may be meant to have another.
fn scratch_directory(config: &mut Config) -> std::io::Result<Option<TempDir>> {
    let given = ["save", "appendonly"].map(|name| config.settings.given_text(name));
    let is_throwaway = config.is_called_redis_server
        && matches!(given, [Some(b""), Some(b"no")])
        && config.has_default_dir
        && config.file.is_none()
        && config.cluster.is_empty();
    if !is_throwaway || config.dir.join("identity").exists() {
        return Ok(None);
    }
    let scratch = TempDir::with_prefix("holdfast-")?;
    let path = scratch.path().as_os_str().as_encoded_bytes();
    // The parser has fixed the options of the start already.
    config.is_running = false;
    config
        .set(b"dir", &[path], Origin::Command)
        .map_err(std::io::Error::other)?;
    config.is_running = true;
    Ok(Some(scratch))
}

fn serve(mut config: Config) -> ExitCode {
    match logging::set_up(&config) {
        Ok(control) => config.logging.level_control = control,
        Err(error) => {
            let path = config.logging.file.unwrap_or_default();
            let reason = unwritable::explain_path(&path, &error);
            return fail_early(&format!("cannot open the log file: {reason}"));
        }
    }
    let scratch = match scratch_directory(&mut config) {
        Ok(scratch) => scratch,
        Err(error) => {
            let reason = unwritable::explain_path(&std::env::temp_dir(), &error);
            return fail_early(&format!("cannot create a temporary directory: {reason}"));
        }
    };
    banner::log(&config);
    if scratch.is_some() {
        warn!("persistence is turned off and `dir` is not set, so the data is deleted at exit");
    }
    config.warn_of_unfollowed();
    if let Err(error) = allocator::start_purging() {
        warn!(%error, "cannot start the purge thread; the command thread returns free memory itself");
    }
    descriptors::make_room_at_start(&mut config);
    let code = match holdfast::server::run(config.clone()) {
        Ok(code) => ExitCode::from(u8::try_from(code).unwrap_or(1)),
        Err(error) => {
            // First, because it may repeat warnings.
            let status = mistake_status().filter(|_| mistakes::is_cause_of(&error, &config));
            let error = unwritable::explain(&error, &config);
            error!(%error, "cannot start");
            if config.logging.file.is_some() {
                let _ = fail_early(&format!("cannot start: {error}"));
            }
            status.unwrap_or(ExitCode::FAILURE)
        }
    };
    logging::flush();
    code
}
