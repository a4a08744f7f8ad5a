//! The load generator of the cloud benchmark: requests that arrive at random, as from many users.
//!
//! Each request takes a connection from a pool. Its latency counts from its arrival, so it includes
//! any wait for a free connection. Any error reply ends the run. Prints `name=value` pairs.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::num::NonZero;
use std::time::{Duration, Instant};

use clap::Parser;
use holdfast_benches::{Outcome, Random, Template, after_reply};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::thread::set_current_timer_slack;

const READ_BYTES: usize = 4096;
const REPLY_WAIT_MAX: Duration = Duration::from_secs(60);

/// Sends reads and writes for a time, and reports their latencies.
#[derive(Parser)]
struct Options {
    /// The server's port on this machine.
    #[arg(long)]
    port: u16,
    /// The size of the pool.
    #[arg(long)]
    connections: NonZero<usize>,
    /// Mean arrivals per second. Without it, each connection sends as soon as it is answered.
    #[arg(long)]
    rate: Option<NonZero<u32>>,
    /// How long new requests begin.
    #[arg(long)]
    seconds: f64,
    /// The numbers of keys have seven digits, and count from 0.
    #[arg(long, value_parser = clap::value_parser!(u64).range(2..=10_000_000))]
    keys: u64,
    /// The commands of a write, with the placeholders of transfer-load.
    #[arg(long)]
    write: String,
    /// The commands of a read.
    #[arg(long)]
    read: String,
    /// The share of the requests that read.
    #[arg(long)]
    read_percent: u64,
}

fn main() -> Outcome<()> {
    let options = Options::parse();
    // By default, Linux lets a timer fire 50 µs late.
    set_current_timer_slack(NonZero::new(1))?;
    let pool = (0..options.connections.get()).map(|_| connect(options.port));
    let mut load = Load {
        idle: pool.collect::<Outcome<_>>()?,
        busy: Vec::new(),
        reads: Kind::new(&options.read),
        writes: Kind::new(&options.write),
        random: Random::default(),
        options,
    };
    println!("per_second={}", load.run()?);
    load.reads.print("read");
    load.writes.print("write");
    Ok(())
}

/// Returns once the server has accepted the connection, which is thus not measured.
fn connect(port: u16) -> Outcome<TcpStream> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(REPLY_WAIT_MAX))?;
    stream.write_all(b"PING\r\n")?;
    stream.read_exact(&mut [0; b"+PONG\r\n".len()])?;
    Ok(stream)
}

struct Load {
    options: Options,
    idle: Vec<TcpStream>,
    busy: Vec<Request>,
    reads: Kind,
    writes: Kind,
    random: Random,
}

impl Load {
    /// Returns the requests answered per second. The wait for the last replies does not count,
    /// because one slow reply would skew a short run.
    fn run(&mut self) -> Outcome<f64> {
        let began = Instant::now();
        let ends = began + Duration::try_from_secs_f64(self.options.seconds)?;
        let mut next = began;
        while Instant::now() < ends {
            while next <= Instant::now()
                && let Some(stream) = self.idle.pop()
            {
                if let Some(rate) = self.options.rate {
                    self.send(stream, next)?;
                    next += self.gap(rate);
                } else {
                    self.send(stream, Instant::now())?;
                }
            }
            self.receive(if self.idle.is_empty() { ends } else { next })?;
        }
        let answered_count = self.reads.latencies.len() + self.writes.latencies.len();
        let per_second = answered_count as f64 / began.elapsed().as_secs_f64();
        while !self.busy.is_empty() {
            if ends.elapsed() >= REPLY_WAIT_MAX {
                return Err("the server does not answer".into());
            }
            self.receive(ends + REPLY_WAIT_MAX)?;
        }
        Ok(per_second)
    }

    /// Exponentially distributed gaps make the arrivals a Poisson process.
    fn gap(&mut self, rate: NonZero<u32>) -> Duration {
        const STEPS: u64 = 1 << 53;
        let uniform = (self.random.below(STEPS) + 1) as f64 / STEPS as f64;
        Duration::from_secs_f64(uniform.ln().abs() / f64::from(rate.get()))
    }

    fn send(&mut self, mut stream: TcpStream, arrived: Instant) -> Outcome<()> {
        let is_read = self.random.below(100) < self.options.read_percent;
        let kind = if is_read { &self.reads } else { &self.writes };
        let numbers = self.random.transfer(self.options.keys);
        let mut output = Vec::new();
        let awaited_count = kind.template.write(numbers, &mut output);
        stream.write_all(&output)?;
        self.busy.push(Request {
            stream,
            arrived,
            is_read,
            awaited_count,
            input: Vec::new(),
        });
        Ok(())
    }

    /// Waits for input, and returns the connections of answered requests to the pool.
    fn receive(&mut self, until: Instant) -> Outcome<()> {
        let streams = self.busy.iter().map(|request| &request.stream);
        let mut watched: Vec<_> = streams.map(|it| PollFd::new(it, PollFlags::IN)).collect();
        let wait = until.saturating_duration_since(Instant::now());
        poll(&mut watched, Some(&Timespec::try_from(wait)?))?;
        let ready: Vec<_> = watched.iter().map(|it| !it.revents().is_empty()).collect();
        for at in (0..ready.len()).rev() {
            if ready[at] && self.busy[at].take_replies()? {
                let request = self.busy.swap_remove(at);
                let kind = if request.is_read {
                    &mut self.reads
                } else {
                    &mut self.writes
                };
                kind.latencies.push(request.arrived.elapsed());
                self.idle.push(request.stream);
            }
        }
        Ok(())
    }
}

struct Request {
    stream: TcpStream,
    arrived: Instant,
    is_read: bool,
    awaited_count: usize,
    input: Vec<u8>,
}

impl Request {
    /// Returns whether all its commands are answered.
    fn take_replies(&mut self) -> Outcome<bool> {
        let mut buffer = [0; READ_BYTES];
        match self.stream.read(&mut buffer)? {
            0 => return Err("the server closed a connection".into()),
            count => self.input.extend_from_slice(&buffer[..count]),
        }
        while let Some(rest) = after_reply(&self.input)? {
            self.input.drain(..self.input.len() - rest.len());
            let left = self.awaited_count.checked_sub(1);
            self.awaited_count = left.ok_or("more replies than commands")?;
        }
        Ok(self.awaited_count == 0)
    }
}

/// The reads or the writes.
struct Kind {
    template: Template,
    latencies: Vec<Duration>,
}

impl Kind {
    fn new(commands: &str) -> Self {
        Self {
            template: Template::new(commands),
            latencies: Vec::new(),
        }
    }

    fn print(mut self, name: &str) {
        self.latencies.sort_unstable();
        println!("{name}s_count={}", self.latencies.len());
        for (label, percent) in [("min", 0), ("p50", 50), ("p99", 99)] {
            let latency = self.latencies.get(self.latencies.len() * percent / 100);
            let millis = latency.map_or(f64::NAN, |it| it.as_secs_f64() * 1000.0);
            println!("{name}_{label}_ms={millis}");
        }
    }
}
