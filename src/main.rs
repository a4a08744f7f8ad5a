//! The server binary: reads the command line, sets the log up, runs the node.

use std::io::Write;
use std::process::ExitCode;

use holdfast::platform::allocator::{self, Counting};
use holdfast::platform::logging;
use holdfast::server::command_line;
use holdfast_config::start::Start;
use holdfast_config::{Config, descriptors};
use tracing::{error, warn};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn main() -> ExitCode {
    end_on_panic();
    match command_line::parse(std::env::args_os().skip(1)) {
        Ok(Start::Print(text)) => {
            // A reader that has gone away has seen enough.
            let _ = std::io::stdout().write_all(text.as_bytes());
            ExitCode::SUCCESS
        }
        Ok(Start::Serve(config)) => serve(*config),
        Err(error) => refuse(&error.to_string()),
    }
}

/// Whatever panicked may have left data half changed, and what is done to it from then on would go into the log. So the process ends:
/// a restart recovers what was acknowledged, and nothing else.
fn end_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        logging::flush();
        report(panic);
        // Best effort: the report is out.
        let _ = writeln!(
            std::io::stderr(),
            "holdfast: this is a bug, and the process ends before it can do harm; a restart recovers everything acknowledged"
        );
        std::process::abort();
    }));
}

/// There is no log yet: the reason goes to standard error as it is.
fn refuse(reason: &str) -> ExitCode {
    let _ = writeln!(std::io::stderr(), "holdfast: {reason}");
    ExitCode::FAILURE
}

fn serve(mut config: Config) -> ExitCode {
    match logging::set_up(&config) {
        Ok(control) => config.logging.level_control = control,
        Err(error) => return refuse(&format!("cannot open the log file: {error}")),
    }
    config.warn_of_unfollowed();
    if let Err(error) = allocator::start_purging() {
        warn!(%error, "free memory is given back by the core, as no thread for that can be started");
    }
    descriptors::make_room_at_start(&mut config);
    let code = match holdfast::server::run(config) {
        Ok(code) => ExitCode::from(u8::try_from(code).unwrap_or(1)),
        Err(error) => {
            error!(%error, "cannot start");
            ExitCode::FAILURE
        }
    };
    logging::flush();
    code
}
