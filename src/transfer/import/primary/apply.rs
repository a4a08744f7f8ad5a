//! Executes what the link brings, as effects in the log, and connects again when it breaks.
//!
//! Always holds: a unit goes into one batch; a part of an image is never served, not after a crash either; the first command that
//! fails ends the copy, as all behind it could do something else here than it did there.

use std::collections::VecDeque;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_engine::Caller;
use holdfast_engine::command::Flags;
use tempfile::TempPath;
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::link::{self, News, Position, Settings};
use super::stream::Unit;
use crate::client::registry::{Found, Registered, Run};
use crate::client::replicas::Grouping;
use crate::client::session::Session;
use crate::node::core::{Core, Shared};
use crate::node::exec::{blocking, call, completion};
use crate::node::transfers::jobs::Present;
use crate::node::transfers::primary::LinkState;
use crate::storage::marker::Marker;
use crate::storage::snapshot::files::PRIMARY_IMAGE;
use crate::transfer::import::execute::{self, TURN_MAX, read_and_execute};
use crate::transfer::import::online::look_through;
use crate::transfer::import::source::{self, Commands};
use crate::transfer::import::{self, BATCHES_WAITING_MAX, ImportError, POLL, scripts, until};

/// The pause before a broken link is tried again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Copies the primary that the configuration names, if it does.
///
/// # Errors
/// What cannot be mended by connecting again.
pub(super) async fn copy(shared: &Shared) -> Result<(), ImportError> {
    if !shared.borrow().has_primary() {
        return Ok(());
    }
    // Not amid the transaction that said REPLICAOF, which may still write.
    until(shared, takes_units).await;
    let session = scripts::own_session(&mut shared.borrow_mut())?;
    let dir = shared.borrow().config.dir.clone();
    let mut copier = Copier {
        shared,
        dir: &dir,
        session,
        position: None,
        uncommitted: VecDeque::new(),
    };
    if Marker::UNFINISHED.is_set(&dir) {
        copier.load().await?;
    }
    if !Marker::COPY.is_set(&dir) && holds_data(&shared.borrow()) {
        return Err(ImportError::OwnData);
    }
    while let Some(settings) = settings(shared) {
        copier.follow(settings).await?;
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

fn holds_data(core: &Core) -> bool {
    !core.shard.keyspace().is_empty() || core.shard.keyspace().scripts.libraries().len() > 0
}

/// Read for each connection: CONFIG SET may have mended a password.
fn settings(shared: &Shared) -> Option<Settings> {
    let config = &shared.borrow().config;
    let options = &config.redis_replication;
    let login = match (&options.user[..], &options.password[..]) {
        (_, []) => Vec::new(),
        ([], password) => vec![password.to_vec()],
        (user, password) => vec![user.to_vec(), password.to_vec()],
    };
    Some(Settings {
        address: options.primary.clone()?,
        source: options.source.clone(),
        login,
        tls: config.tls.for_primary(),
        timeout: options.timeout,
        own_port: config.client_port(),
        unit_bytes_max: config.query_buffer_bytes_max,
        dir: config.dir.clone(),
    })
}

struct Copier<'a> {
    shared: &'a Shared,
    dir: &'a Path,
    /// In which the stream's commands run. It keeps their database from one link to the next.
    session: Session,
    /// Behind what has been executed.
    position: Option<Position>,
    /// Batches, and the offset that is durable with each.
    uncommitted: VecDeque<(u64, u64)>,
}

impl Copier<'_> {
    /// One link, to its end.
    async fn follow(&mut self, settings: Settings) -> Result<(), ImportError> {
        let (sender, mut receiver) = mpsc::channel(BATCHES_WAITING_MAX);
        let durable = Arc::new(AtomicU64::new(0));
        let (position, told) = (self.position.clone(), Arc::clone(&durable));
        // Not one of the runtime's, whose end would wait for a silent primary.
        std::thread::Builder::new()
            .name("primary-link".to_owned())
            .spawn(move || link::run(&settings, position, &sender, &told))
            .map_err(ImportError::Session)?;
        loop {
            tokio::select! {
                biased;
                news = receiver.recv() => match news {
                    Some(news) => self.take(news).await?,
                    None => break,
                },
                () = tokio::time::sleep(POLL), if !self.uncommitted.is_empty() => {}
            }
            self.note_commits(&durable);
        }
        // The next link may be to another stream, in which these offsets mean something else.
        while !self.uncommitted.is_empty() {
            tokio::time::sleep(POLL).await;
            self.note_commits(&durable);
        }
        Ok(())
    }

    async fn take(&mut self, news: News) -> Result<(), ImportError> {
        match news {
            News::Syncing => self.show(LinkState::Syncing, None),
            News::Image(image) => self.replace_by(image).await?,
            News::Streaming(position) => {
                info!(offset = position.offset, "following the primary");
                self.show(LinkState::Up, None);
                self.reach(position.offset);
                self.position = Some(position);
            }
            News::Units(mut units, offset) => {
                give_own_names(&self.shared.borrow(), &mut units);
                self.execute_all(&units).await?;
                self.reach(offset);
            }
            News::Broken(error) => self.show(LinkState::Down, Some(error.to_string())),
        }
        Ok(())
    }

    fn show(&self, link: LinkState, error: Option<String>) {
        let mut core = self.shared.borrow_mut();
        let primary = core.transfers.primary_mut();
        if error.is_some() && error != primary.error {
            warn!(error, "no link to the primary; it is tried each second");
        }
        (primary.link, primary.error) = (link, error);
    }

    /// All before `offset` has been executed.
    fn reach(&mut self, offset: u64) {
        let mut core = self.shared.borrow_mut();
        core.transfers.primary_mut().heard_at = Some(Instant::now());
        let need = match core.shard.replication().effects.is_empty() {
            true => core.shard.replication().executed_seq(core.shard.keyspace()),
            false => core.shard.keyspace().dirty.filling(),
        };
        self.uncommitted.pop_back_if(|(batch, _)| *batch == need);
        self.uncommitted.push_back((need, offset));
        if let Some(position) = &mut self.position {
            position.offset = offset;
        }
    }

    fn note_commits(&mut self, durable: &AtomicU64) {
        let mut core = self.shared.borrow_mut();
        let committed = core.shard.committed();
        while let Some((_, offset)) = self
            .uncommitted
            .pop_front_if(|(batch, _)| *batch <= committed)
        {
            core.transfers.primary_mut().offset = offset;
            durable.store(offset, Ordering::Release);
        }
    }

    /// Puts an image in the place of the data, if it is whole.
    async fn replace_by(&mut self, image: TempPath) -> Result<(), ImportError> {
        look_through(self.settings_for(&image)).await?;
        let dir = self.dir;
        // It is all that there is until it has been loaded: a start after a crash begins with it again.
        let kept = image
            .persist(dir.join(PRIMARY_IMAGE))
            .map_err(|error| error.error);
        kept.and_then(|()| Marker::COPY.set(dir))
            .map_err(ImportError::Mark)?;
        // From here on REPLICAOF is refused, so this is not dropped before its end.
        self.shared.borrow_mut().transfers.start_loading_import();
        self.shared.borrow_mut().clients.close_replicas();
        Marker::UNFINISHED.set(dir).map_err(ImportError::Mark)?;
        self.load().await
    }

    fn settings_for(&self, image: &Path) -> source::Settings {
        source::Settings {
            // Keys that are overdue stay, until the primary removes them.
            now_ms: 0,
            ..source::Settings::new(&self.shared.borrow(), image, Commands::Refused)
        }
    }

    /// Loads the image that was kept.
    async fn load(&mut self) -> Result<(), ImportError> {
        let image = self.dir.join(PRIMARY_IMAGE);
        self.execute_own(&["FLUSHALL"]).await?;
        self.execute_own(&["FUNCTION", "FLUSH"]).await?;
        let (_, counts) =
            read_and_execute(self.shared, self.settings_for(&image), Present::Flushed).await?;
        until(self.shared, |core| {
            core.shard
                .replication()
                .is_all_committed(core.shard.keyspace())
        })
        .await;
        Marker::UNFINISHED
            .remove(self.dir)
            .map_err(ImportError::Mark)?;
        if let Ok(Err(error)) = tokio::task::spawn_blocking(|| fs::remove_file(image)).await {
            warn!(%error, "{PRIMARY_IMAGE} is not needed any more, and cannot be removed");
        }
        info!(
            keys = counts.keys,
            skipped = counts.skipped,
            "the primary's data are loaded"
        );
        import::end_import(&mut self.shared.borrow_mut());
        self.execute_own(&["SELECT", &counts.stream_database.to_string()])
            .await
    }

    async fn execute_own(&mut self, words: &[&str]) -> Result<(), ImportError> {
        let command = words.iter().map(|word| word.as_bytes().into()).collect();
        self.execute_all(&[vec![command]]).await
    }

    async fn execute_all(&mut self, units: &[Unit]) -> Result<(), ImportError> {
        let mut units = units.iter();
        while units.len() > 0 {
            tokio::task::yield_now().await;
            until(self.shared, takes_units).await;
            let core = &mut *self.shared.borrow_mut();
            let began = Instant::now();
            core.execution.start_timing(began);
            core.tick();
            while takes_units(core)
                && began.elapsed() < TURN_MAX
                && let Some(unit) = units.next()
            {
                execute_unit(core, &mut self.session, unit)?;
            }
        }
        Ok(())
    }
}

/// A primary sends a command by the name that its client used, or by the command's own.
fn give_own_names(core: &Core, units: &mut [Unit]) {
    for name in units
        .iter_mut()
        .flatten()
        .filter_map(|words| words.first_mut())
    {
        if let Some(own) = core.config.acl.renames.given(name) {
            *name = own.into();
        }
    }
}

fn takes_units(core: &Core) -> bool {
    core.shard.replication().may_serve() && execute::has_room_for_items(core)
}

fn execute_unit(core: &mut Core, session: &mut Session, unit: &Unit) -> Result<(), ImportError> {
    let registry = Rc::clone(core.execution.registry());
    let mut commands = Vec::with_capacity(unit.len());
    for command in unit {
        let words: Vec<&[u8]> = command.iter().map(AsRef::as_ref).collect();
        match registry.find(&words) {
            Found::Command(found)
                if is_replicated(found) && found.spec.arity.accepts(words.len()) =>
            {
                commands.push((found, words));
            }
            _ => return Err(ImportError::unknown(&words)),
        }
    }
    core.clients.replicas_mut().set_grouping(Grouping::Atomic);
    let nesting = core.execution.enter_command();
    let executed = commands.iter().try_for_each(|(command, words)| {
        session.out.reply.truncate(0);
        execute::at_its_time(core, session.database, words, |core| {
            call::call(core, session, command, words, Caller::default())
        });
        match session.out.reply.joined() {
            [b'-', text @ ..] => Err(ImportError::Diverged {
                name: command.full_name,
                error: String::from_utf8_lossy(text.trim_ascii_end()).into_owned(),
            }),
            _ => Ok(()),
        }
    });
    core.execution.leave_command(nesting);
    completion::propagate(core);
    blocking::serve_touched_keys(core);
    core.clients.wake_pending();
    executed
}

/// A primary has its say on data and messages, not on this server.
fn is_replicated(command: &Registered) -> bool {
    matches!(command.run, Run::Engine(_)) || command.has(Flags::ALLOW_FROM_PRIMARY)
}
