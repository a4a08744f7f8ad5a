//! Transfers volumes: the immutable files that a snapshot needs beside its own.
//!
//! The node that lacks one asks for it, within the transfer of that snapshot or on a connection of its own. The other
//! node answers with its size and its parts, or says that it has no intact file either.

use std::fs;
use std::io;
use std::path::PathBuf;

use bytes::{BufMut as _, Bytes};
use holdfast_wal::durable;

use crate::Node;
use crate::transport::frame::{Link, malformed};
use crate::transport::message::kind;
use crate::transport::parts::{self, Incoming};
use crate::transport::{LocalNode, Purpose, VolumeFiles};
use crate::types::runtime::run_blocking;

/// A file is read whole to be checked. No volume is nearly as large.
const VOLUME_BYTES_MAX: u64 = 1 << 30;

/// Receives whether the member had the volume.
pub(crate) type Fetched = Box<dyn FnOnce(io::Result<bool>) + Send>;

/// Fetches the volumes of a received snapshot that have no file here.
pub(super) async fn fetch_lacking(
    link: &mut Link,
    local: &LocalNode,
    snapshot: PathBuf,
) -> io::Result<()> {
    let (files, dir) = (local.options.volumes, local.options.dir.clone());
    let listing = run_blocking(move || {
        let named = (files.named_by)(&snapshot)?.into_iter();
        let (present, lacking): (Vec<_>, _) =
            named.partition(|it| (files.path)(&dir, *it).exists());
        // A process that was killed may have renamed one without a sync.
        if let Some(name) = present.first() {
            durable::sync_directory(durable::directory_of(&(files.path)(&dir, *name)))?;
        }
        Ok(lacking)
    });
    for name in parts::while_busy(link, listing).await? {
        if !fetch(link, local, name, VolumeFiles::UNFINISHED[0]).await? {
            tracing::warn!("the sender of the snapshot lacks its volume {name:032x} too");
        }
    }
    Ok(())
}

/// Replaces a volume with that of member `id`. Returns whether that has it.
pub(crate) async fn call(local: &LocalNode, id: u64, node: &Node, name: u128) -> io::Result<bool> {
    let (mut link, _) = local.connect_member(id, node, Purpose::Volume).await?;
    fetch(&mut link, local, name, VolumeFiles::UNFINISHED[1]).await
}

/// Answers a [`call`].
pub(super) async fn answer(local: &LocalNode, mut link: Link) -> io::Result<()> {
    let wanted = parts::expect(&mut link, local, kind::VOLUME_WANTED).await?;
    // The link stays open while the caller syncs the file.
    if send(&mut link, local, &wanted).await? {
        drop(parts::next(&mut link, local).await);
    }
    Ok(())
}

async fn fetch(
    link: &mut Link,
    local: &LocalNode,
    name: u128,
    by_way_of: &str,
) -> io::Result<bool> {
    link.push(kind::VOLUME_WANTED, 0, |out| out.put_u128_le(name))?;
    let size = parts::number(&parts::expect(link, local, kind::VOLUME_SIZE).await?)?;
    match size {
        0 => return Ok(false),
        1..=VOLUME_BYTES_MAX => {}
        _ => return Err(malformed(format!("a volume of {size} bytes"))),
    }
    let files = local.options.volumes;
    let path = (files.path)(&local.options.dir, name);
    let unfinished = path.with_file_name(by_way_of);
    let receiving = async {
        let unfinished = unfinished.clone();
        let incoming = run_blocking(move || Incoming::create(unfinished)).await?;
        let incoming = parts::receive(link, local, incoming, size).await?;
        let storing = run_blocking(move || {
            let received = incoming.finish()?;
            (files.check)(&received, name)?;
            fs::rename(received, &path)?;
            durable::sync_directory(durable::directory_of(&path))
        });
        parts::while_busy(link, storing).await
    };
    let received = receiving.await;
    if received.is_err() {
        drop(run_blocking(move || fs::remove_file(unfinished)).await);
    }
    received.map(|()| true)
}

/// Sends the volume that a peer has asked for. Returns whether there is an intact file of it.
pub(super) async fn send(link: &mut Link, local: &LocalNode, wanted: &Bytes) -> io::Result<bool> {
    let name = wanted.as_ref().try_into().map(u128::from_le_bytes);
    let name = name.map_err(|_| malformed("expected the name of a volume"))?;
    let files = local.options.volumes;
    let path = (files.path)(&local.options.dir, name);
    let opening = run_blocking(move || match (files.check)(&path, name) {
        Ok(()) => parts::open(&path).map(Some),
        Err(error) if VolumeFiles::is_loss(&error) => Ok(None),
        Err(error) => Err(error),
    });
    let opened = parts::while_busy(link, opening).await?;
    let size = opened.as_ref().map_or(0, |(_, size, _)| *size);
    link.push(kind::VOLUME_SIZE, 0, |out| out.put_u64_le(size))?;
    if let Some((file, ..)) = opened {
        parts::send(link, local, file, 0..size).await?;
    }
    parts::flush(link, local).await.map(|()| size > 0)
}
