//! Tells systemd the state of the node, in datagrams to `NOTIFY_SOCKET` (the sd_notify protocol).
//!
//! A thread sends them, so that timeouts are also extended while the command thread opens the log,
//! and so that a full socket never blocks a client. `sd-notify` writes the messages but does not send
//! them: it cannot reach an abstract socket, and would wait forever on a full one.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::JoinHandle;
use std::time::Duration;

use holdfast_config::Config;
use sd_notify::NotifyState;
use tracing::warn;

/// How often a timeout is extended, and a failed message is sent again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
/// Each extension lasts this long.
const EXTENSION_MICROS: u32 = 30_000_000;

/// A stage in the life of the service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Data is being loaded, which may take any time.
    Loading,
    /// The start has finished.
    Ready,
    /// Shutdown has begun.
    Stopping,
    /// Shutdown waits for a snapshot, which may take any time.
    Saving,
    /// The start has failed.
    Failed,
}

/// The connection to the service manager. Dropping it sends what is queued.
#[derive(Debug)]
pub(crate) struct Systemd {
    reports: Option<Sender<(Stage, String)>>,
    thread: Option<JoinHandle<()>>,
}

/// The service manager's socket, if `supervised` says to use it.
pub(crate) fn socket_name(config: &Config) -> Option<OsString> {
    let is_wanted = matches!(config.settings.text("supervised")?, b"systemd" | b"auto");
    std::env::var_os("NOTIFY_SOCKET").filter(|name| is_wanted && !name.is_empty())
}

impl Systemd {
    /// `None` if the node is not supervised.
    pub(crate) fn connect(config: &Config) -> Option<Self> {
        let Some(name) = socket_name(config) else {
            match config.settings.text("supervised")? {
                b"systemd" => warn!(
                    "`supervised` is systemd, but NOTIFY_SOCKET is not set; use Type=notify in the unit"
                ),
                b"upstart" => warn!("`supervised upstart` has no effect; only systemd is notified"),
                _ => {}
            }
            return None;
        };
        Self::start(&name).inspect_err(warn_of).ok()
    }

    fn start(name: &OsStr) -> io::Result<Self> {
        let address = match name.as_encoded_bytes().strip_prefix(b"@") {
            Some(name) => SocketAddr::from_abstract_name(name)?,
            None => SocketAddr::from_pathname(name)?,
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_write_timeout(Some(REPEAT_INTERVAL))?;
        let (reports, received) = mpsc::channel();
        let thread = std::thread::Builder::new().name("notifier".to_owned());
        let thread = thread.spawn(move || run(&socket, &address, &received))?;
        Ok(Self {
            reports: Some(reports),
            thread: Some(thread),
        })
    }

    /// Reports the stage, and a line for `systemctl status`.
    pub(crate) fn report(&self, stage: Stage, status: &str) {
        if let Some(reports) = &self.reports {
            // A line break would start another assignment.
            drop(reports.send((stage, status.replace(char::is_control, " "))));
        }
    }
}

impl Drop for Systemd {
    fn drop(&mut self) {
        self.reports = None;
        drop(self.thread.take().map(JoinHandle::join));
    }
}

fn run(socket: &UnixDatagram, address: &SocketAddr, reports: &Receiver<(Stage, String)>) {
    let Ok(mut report) = reports.recv() else {
        return;
    };
    let (mut sent_stage, mut is_pending, mut has_warned) = (None, true, false);
    loop {
        let (stage, status) = &report;
        let extends = matches!(stage, Stage::Loading | Stage::Saving);
        if is_pending || extends {
            let transition = match stage {
                _ if sent_stage == Some(*stage) => None,
                Stage::Ready => Some(NotifyState::Ready),
                Stage::Stopping | Stage::Saving => Some(NotifyState::Stopping),
                Stage::Loading | Stage::Failed => None,
            };
            let extension = extends.then_some(NotifyState::ExtendTimeoutUsec(EXTENSION_MICROS));
            let states = [transition, Some(NotifyState::Status(status)), extension];
            let lines = states.iter().flatten().map(|state| format!("{state}\n"));
            let message: String = lines.collect();
            match socket.send_to_addr(message.as_bytes(), address) {
                Ok(_) => (sent_stage, is_pending) = (Some(*stage), false),
                Err(error) if !std::mem::replace(&mut has_warned, true) => warn_of(&error),
                Err(_) => {}
            }
        }
        match reports.recv_timeout(REPEAT_INTERVAL) {
            Ok(next) => (report, is_pending) = (next, true),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

fn warn_of(error: &io::Error) {
    warn!(%error, "cannot notify the service manager; check NOTIFY_SOCKET");
}
