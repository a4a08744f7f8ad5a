//! The HTTP thread: its listeners, and the limits on its connections.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::{poll_fn, ready};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use holdfast_net::bind::{BindError, listen_on_all};
use holdfast_net::tls::Credentials;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{JoinHandle, LocalSet, spawn_blocking, spawn_local};
use tokio::time::{Instant, MissedTickBehavior, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

use crate::access::{Access, Peer};
use crate::board::Board;
use crate::report::{
    Catalog, ChangeStreams, DiskFaults, Fragmentation, HistoryForecast, OptionStates,
    ProductionCheck, Refusals, Repairs, Report, Resources,
};
use crate::{routes, series};

/// How long a failing listener pauses.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The least that hyper accepts as the size of its buffers.
const BUFFER_BYTES_MIN: usize = 8192;

/// The options of the HTTP port, and the node's users.
#[derive(Debug)]
pub struct Settings {
    /// `bind`.
    pub bind: Vec<String>,
    /// `http-port`.
    pub port: u16,
    /// `tcp-backlog`.
    pub backlog: u32,
    /// `http-max-connections`.
    pub connections_max: usize,
    /// `http-max-header-bytes`.
    pub header_bytes_max: usize,
    /// `http-timeout-ms`.
    pub timeout: Duration,
    /// `http-stall-ms`.
    pub stall_max: Duration,
    /// The node's certificates, if it has any.
    pub credentials: Credentials,
    /// Whether new connections use TLS.
    pub uses_tls: bool,
    /// Who may read the metrics and the status page.
    pub access: Access,
}

type Current = watch::Receiver<Arc<Settings>>;

/// The handle of the HTTP thread, which ends when the last clone is dropped. No call waits for it.
#[derive(Clone, Debug)]
pub struct HttpServer {
    board: Arc<Board>,
    settings: watch::Sender<Arc<Settings>>,
}

impl HttpServer {
    /// Listens, and starts the thread. `/ready` fails until the first report. `measure` is called
    /// every second, and may block.
    ///
    /// # Errors
    /// The port cannot be bound, or the thread cannot be started.
    pub fn start(
        settings: Settings,
        commit: Option<&'static str>,
        measure: impl Fn() -> Resources + Clone + Send + 'static,
    ) -> Result<Self, BindError> {
        let address = format!("port {}", settings.port);
        let failed = |source| {
            let address = address.clone();
            BindError { address, source }
        };
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_all().thread_name("http-measure");
        let runtime = builder.build().map_err(failed)?;
        let listeners = {
            let _context = runtime.enter();
            listen(&settings, &settings.bind)?
        };
        let board = Arc::new(Board::new(commit));
        board.set_resources(measure());
        let (settings, current) = watch::channel(Arc::new(settings));
        let shared = Arc::clone(&board);
        let run = move || {
            let tasks = LocalSet::new();
            tasks.spawn_local(sample(Arc::clone(&shared), measure));
            tasks.block_on(&runtime, accept_all(listeners, shared, current));
        };
        let thread = std::thread::Builder::new().name("http".to_owned());
        thread.spawn(run).map_err(failed)?;
        Ok(Self { board, settings })
    }

    /// Replaces the report. It must be called more often than [`Settings::stall_max`].
    pub fn publish(&self, report: Report) {
        self.board.publish(report);
    }

    /// Replaces the forecast for the history.
    pub fn set_history_forecast(&self, forecast: HistoryForecast) {
        self.board.set_history_forecast(forecast);
    }

    /// Updates the totals of the change streams.
    pub fn set_change_streams(&self, streams: ChangeStreams) {
        self.board.set_change_streams(streams);
    }

    /// Updates the list of change streams and search indexes.
    pub fn set_catalog(&self, catalog: Catalog) {
        self.board.set_catalog(catalog);
    }

    /// Updates the options that need attention.
    pub fn set_option_states(&self, states: OptionStates) {
        self.board.set_option_states(states);
    }

    /// Updates the checks for production. There are none while their results are unknown.
    pub fn set_production_checks(&self, checks: Vec<ProductionCheck>) {
        self.board.set_production_checks(checks);
    }

    /// Updates the counts of failed logins and denied commands.
    pub fn set_refusals(&self, refusals: Refusals) {
        self.board.set_refusals(refusals);
    }

    /// Updates the figures on self-repairs.
    pub fn set_repairs(&self, repairs: Repairs) {
        self.board.set_repairs(repairs);
    }

    /// Updates the faults of the node's files.
    pub fn set_disk_faults(&self, faults: DiskFaults) {
        self.board.set_disk_faults(faults);
    }

    /// Updates the figures on fragmentation.
    pub fn set_fragmentation(&self, fragmentation: Fragmentation) {
        self.board.set_fragmentation(fragmentation);
    }

    /// Updates how far the node's wall clock is ahead of the log's time.
    pub fn set_clock_distance_ms(&self, distance_ms: i64) {
        self.board.set_clock_distance_ms(distance_ms);
    }

    /// Updates whether the backup has writes that the whole group lacks.
    pub fn set_behind_backup(&self, is_behind: bool) {
        self.board.set_behind_backup(is_behind);
    }

    /// Updates whether another database owns the node's backup location. `None` if that is unknown.
    pub fn set_takeover_due(&self, is_due: Option<bool>) {
        self.board.set_takeover_due(is_due);
    }

    /// Keeps reading the report that a backup leaves in this data directory.
    pub fn watch_backup(&self, data_directory: PathBuf) {
        self.board.set_data_directory(data_directory);
    }

    /// Shows the last such report. `wall_ms_at` converts the log's time, which differs from wall time
    /// after a clock step.
    pub fn publish_backup(&self, wall_ms_at: impl Fn(i64) -> i64) {
        self.board.publish_backup(wall_ms_at);
    }

    /// Replaces the settings, from the next request on.
    pub fn configure(&self, settings: Settings) {
        self.settings.send_replace(Arc::new(settings));
    }
}

fn listen(settings: &Settings, bind: &[String]) -> Result<Vec<TcpListener>, BindError> {
    let port = settings.port;
    let register = |socket| {
        let address = format!("port {port}");
        TcpListener::from_std(socket).map_err(|source| BindError { address, source })
    };
    let sockets = listen_on_all(bind, port, settings.backlog)?;
    info!(port, with_tls = settings.uses_tls, "serving HTTP");
    sockets.into_iter().map(register).collect()
}

/// Feeds the charts, and reads the figures of the operating system and the backup on another thread.
async fn sample(board: Arc<Board>, measure: impl Fn() -> Resources + Clone + Send + 'static) {
    let mut ticks = tokio::time::interval(series::INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut measuring: Option<JoinHandle<()>> = None;
    loop {
        ticks.tick().await;
        board.sample();
        if measuring.as_ref().is_none_or(JoinHandle::is_finished) {
            let (board, measure) = (Arc::clone(&board), measure.clone());
            measuring = Some(spawn_blocking(move || {
                board.set_resources(measure());
                board.read_backup_status();
            }));
        }
    }
}

/// Accepts connections until the handles are gone, and follows changes of `bind`.
async fn accept_all(mut listeners: Vec<TcpListener>, board: Arc<Board>, mut current: Current) {
    let mut bind = current.borrow().bind.clone();
    let mut connections = VecDeque::new();
    loop {
        tokio::select! {
            biased;
            changed = current.changed() => {
                if changed.is_err() {
                    return;
                }
                let settings = Arc::clone(&current.borrow());
                if settings.bind != bind {
                    // The old addresses may overlap the new ones.
                    listeners.clear();
                    listeners = rebind(&settings);
                    bind.clone_from(&settings.bind);
                }
            }
            accepted = accept(&listeners) => match accepted {
                Ok((socket, address)) => {
                    let connections_max = current.borrow().connections_max;
                    make_room(&mut connections, connections_max);
                    let connection = open(socket, address, Arc::clone(&board), current.clone());
                    connections.push_back(spawn_local(connection));
                    // Lets the new connection be read, and an old one release its descriptor.
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    debug!(%error, "cannot accept an HTTP connection");
                    sleep(RETRY_PAUSE).await;
                }
            },
        }
    }
}

/// Listens on the addresses that are available. The old ones are not kept: the operator wants them
/// closed.
fn rebind(settings: &Settings) -> Vec<TcpListener> {
    let listen_at = |bind: &String| {
        listen(settings, std::slice::from_ref(bind)).unwrap_or_else(|error| {
            let BindError { address, source } = error;
            warn!(address, error = %source, "cannot serve HTTP on an address of `bind`");
            Vec::new()
        })
    };
    settings.bind.iter().flat_map(listen_at).collect()
}

async fn accept(listeners: &[TcpListener]) -> io::Result<(TcpStream, SocketAddr)> {
    poll_fn(|context| {
        let mut polls = listeners.iter().map(|it| it.poll_accept(context));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

/// At the limit, closes the oldest connection instead of refusing the new one. Idle connections
/// could otherwise make a probe fail, and the node be restarted.
fn make_room(connections: &mut VecDeque<JoinHandle<()>>, connections_max: usize) {
    connections.retain(|connection| !connection.is_finished());
    while connections.len() >= connections_max
        && let Some(oldest) = connections.pop_front()
    {
        oldest.abort();
    }
}

async fn open(socket: TcpStream, address: SocketAddr, board: Arc<Board>, current: Current) {
    let settings = Arc::clone(&current.borrow());
    let mut peer = Peer {
        address,
        is_local: address.ip().to_canonical().is_loopback(),
        lacks_certificate: false,
    };
    // Without it the response is only slower.
    drop(socket.set_nodelay(true));
    if !settings.uses_tls {
        return serve(socket, peer, &board, &current).await;
    }
    // The stream logs a failed handshake.
    if let Ok(mut stream) = settings.credentials.accept_http(socket)
        && let Ok(Ok(())) = timeout(settings.timeout, stream.agree()).await
    {
        let is_required = settings.credentials.requires_client_certificates();
        peer.lacks_certificate = is_required && !stream.has_peer_certificate();
        serve(stream, peer, &board, &current).await;
    }
}

/// Answers requests until the client leaves, or takes too long to read a response and send its
/// next request.
async fn serve<Stream>(stream: Stream, peer: Peer, board: &Board, current: &Current)
where
    Stream: AsyncRead + AsyncWrite + Unpin,
{
    let settings = Arc::clone(&current.borrow());
    let deadline = Cell::new(Instant::now() + settings.timeout);
    let service = service_fn(|request| {
        let settings = Arc::clone(&current.borrow());
        deadline.set(Instant::now() + settings.timeout);
        let response = routes::respond(&request, peer, board, &settings);
        ready(Ok::<_, !>(response))
    });
    let connection = http1::Builder::new()
        .half_close(true)
        .header_read_timeout(None)
        .max_header_size(settings.header_bytes_max)
        .max_buf_size(settings.header_bytes_max.max(BUFFER_BYTES_MIN))
        .serve_connection(TokioIo::new(stream), service);
    let mut connection = pin!(connection);
    while Instant::now() < deadline.get() {
        tokio::select! {
            biased;
            // hyper has answered a malformed request, if it could.
            _ = &mut connection => return,
            () = sleep_until(deadline.get()) => {}
        }
    }
}
