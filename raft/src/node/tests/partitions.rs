//! Network partitions that a test can create and heal.

use super::*;

/// Which nodes cannot reach each other.
#[derive(Clone, Default)]
pub(super) struct Partitions(Arc<Mutex<Vec<(u64, u64)>>>);

impl Partitions {
    pub(super) fn isolate(&self, node: u64, others: &[u64]) {
        let mut partitions = self.0.lock().expect("no panic under the lock");
        partitions.extend(
            others
                .iter()
                .flat_map(|other| [(node, *other), (*other, node)]),
        );
    }

    pub(super) fn heal(&self) {
        self.0.lock().expect("no panic under the lock").clear();
    }

    fn between(&self, from: u64, to: u64) -> bool {
        self.0
            .lock()
            .expect("no panic under the lock")
            .contains(&(from, to))
    }
}

/// A connection that carries nothing while it is cut.
struct Cuttable {
    stream: TcpStream,
    partitions: Partitions,
    ends: (u64, u64),
}

impl Cuttable {
    fn check(&self) -> io::Result<()> {
        if self.partitions.between(self.ends.0, self.ends.1) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(())
    }
}

impl AsyncRead for Cuttable {
    fn poll_read(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check()?;
        std::pin::Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Cuttable {
    fn poll_write(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check()?;
        std::pin::Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        std::pin::Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(
        mut self: std::pin::Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        std::pin::Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

pub(super) struct PartitionedDial {
    pub(super) from: u64,
    pub(super) nodes: BTreeMap<String, u64>,
    pub(super) partitions: Partitions,
}

impl Dial for PartitionedDial {
    fn dial(&self, address: &str) -> Dialing {
        let ends = (
            self.from,
            self.nodes.get(address).copied().unwrap_or_default(),
        );
        let (partitions, address) = (self.partitions.clone(), address.to_owned());
        Box::pin(async move {
            if partitions.between(ends.0, ends.1) {
                return Err(io::ErrorKind::TimedOut.into());
            }
            let stream = TcpStream::connect(address).await?;
            let stream: Box<dyn PeerStream> = Box::new(Cuttable {
                stream,
                partitions,
                ends,
            });
            Ok(stream)
        })
    }
}
