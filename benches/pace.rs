//! A load at a fixed rate, and how long each of its commands took since it was due.
//!
//! redis-benchmark sends as fast as it is answered: while a server pauses it sends nothing, and the pause
//! counts once. Here commands are due at fixed times whatever the server does, so that a pause counts for
//! all who would have met it. Prints one line of `name=value` for each part of a run, times in milliseconds.

use std::collections::VecDeque;
use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::{Parser, ValueEnum};
use holdfast_resp::{ReplyError, RespClient, Token};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Commands are sent up to this much too late, so that they are sent together.
const TOGETHER: Duration = Duration::from_micros(100);
/// How often the server is asked whether its snapshot is done.
const ASKING_INTERVAL: Duration = Duration::from_millis(20);
const READ_BYTES: usize = 64 * 1024;

/// Sends reads and writes at a fixed rate and says how long they took.
#[derive(Parser)]
struct Options {
    /// The server's, on this machine.
    #[arg(long)]
    port: u16,
    /// What is done.
    #[arg(long, value_enum, default_value_t = Part::Steady)]
    part: Part,
    /// What is read and written.
    #[arg(long, value_enum, default_value_t = Target::Strings)]
    target: Target,
    /// How many keys, or members, there are.
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Bytes of each value.
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Commands a second; 0 for as many as are answered.
    #[arg(long, default_value_t = 0)]
    rate: u64,
    /// How long.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Of 100 commands, so many write.
    #[arg(long, default_value_t = 50)]
    writes: u64,
    /// How many clients send.
    #[arg(long, default_value_t = 50)]
    connections: usize,
    /// What a client has under way at most where no rate is set.
    #[arg(long, default_value_t = 16)]
    pipeline: usize,
    /// Behind so many commands a client sends `WAIT 1 0`; they count once that is answered. 0 for never.
    #[arg(long, default_value_t = 0)]
    wait_every: usize,
    /// Each client starts with `READONLY LINEARIZABLE`.
    #[arg(long)]
    linearizable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Writes each key once, in order.
    Fill,
    /// The load for some seconds.
    Steady,
    /// The load for some seconds, and then for as long as a BGSAVE takes.
    Saving,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Target {
    /// A string for each key.
    Strings,
    /// One hash and one sorted set with as many members.
    Collections,
}

/// One client.
struct Link {
    stream: TcpStream,
    unsent: Vec<u8>,
    input: Vec<u8>,
    /// What is not answered.
    due: VecDeque<Due>,
    /// When those commands were due that a WAIT is to follow.
    unconfirmed: Vec<Instant>,
}

/// What a reply answers.
enum Due {
    /// A command that was due then.
    Command(Instant),
    /// One that counts with the WAIT behind it, or not at all.
    Unconfirmed,
    /// WAIT, for these commands.
    Wait(Vec<Instant>),
}

impl Link {
    fn new(port: u16) -> std::io::Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_nodelay(true)?;
        stream.set_nonblocking(true)?;
        Ok(Self {
            stream,
            unsent: Vec::new(),
            input: Vec::new(),
            due: VecDeque::new(),
            unconfirmed: Vec::new(),
        })
    }

    /// Adds a command to what is sent next, and WAIT behind every `wait_every`-th.
    fn push(&mut self, words: &[&str], due: Instant, wait_every: usize) {
        self.encode(words);
        if wait_every == 0 {
            self.due.push_back(Due::Command(due));
            return;
        }
        self.due.push_back(Due::Unconfirmed);
        self.unconfirmed.push(due);
        if self.unconfirmed.len() == wait_every {
            self.encode(&["WAIT", "1", "0"]);
            let confirmed = std::mem::take(&mut self.unconfirmed);
            self.due.push_back(Due::Wait(confirmed));
        }
    }

    fn encode(&mut self, words: &[&str]) {
        let head = format!("*{}\r\n", words.len());
        self.unsent.extend_from_slice(head.as_bytes());
        for word in words {
            let text = format!("${}\r\n{word}\r\n", word.len());
            self.unsent.extend_from_slice(text.as_bytes());
        }
    }

    fn send(&mut self) -> std::io::Result<()> {
        while !self.unsent.is_empty() {
            match self.stream.write(&self.unsent) {
                Ok(count) => drop(self.unsent.drain(..count)),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Takes what has arrived, and notes how long each answered command took, in microseconds.
    fn receive(&mut self, room: &mut [u8], took: &mut Vec<u32>) -> Result<(), Box<dyn Error>> {
        let count = match self.stream.read(room) {
            Ok(0) => return Err("the server closed a connection".into()),
            Ok(count) => count,
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error.into()),
        };
        self.input
            .extend_from_slice(room.get(..count).unwrap_or_default());
        let now = Instant::now();
        let mut at = 0;
        while let Some(bytes) = reply_bytes(self.input.get(at..).unwrap_or_default())? {
            at += bytes;
            let mut note = |due: Instant| {
                let micros = now.saturating_duration_since(due).as_micros();
                took.push(u32::try_from(micros).unwrap_or(u32::MAX));
            };
            match self.due.pop_front().ok_or("more replies than commands")? {
                Due::Command(due) => note(due),
                Due::Unconfirmed => {}
                Due::Wait(confirmed) => confirmed.into_iter().for_each(note),
            }
        }
        self.input.drain(..at);
        Ok(())
    }
}

/// The size of the first reply, once it is complete. No command of the load returns an aggregate.
fn reply_bytes(input: &[u8]) -> Result<Option<usize>, Box<dyn Error>> {
    let mut rest = input;
    match Token::take(&mut rest) {
        Ok(Token::Error(text)) => {
            Err(format!("the server answered {}", String::from_utf8_lossy(text)).into())
        }
        Ok(_) => Ok(Some(input.len() - rest.len())),
        Err(ReplyError::Incomplete) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// All clients, and what they send.
struct Load<'o> {
    options: &'o Options,
    value: String,
    links: Vec<Link>,
    sent_count: u64,
    /// What all of them read into.
    room: Vec<u8>,
}

impl<'o> Load<'o> {
    fn new(options: &'o Options) -> std::io::Result<Self> {
        let connect = |_| {
            let mut link = Link::new(options.port)?;
            if options.linearizable {
                link.encode(&["READONLY", "LINEARIZABLE"]);
                link.due.push_back(Due::Unconfirmed);
            }
            Ok(link)
        };
        let links = (0..options.connections).map(connect);
        Ok(Self {
            options,
            value: "v".repeat(options.value_bytes),
            links: links.collect::<std::io::Result<_>>()?,
            sent_count: 0,
            room: vec![0; READ_BYTES],
        })
    }

    /// Gives a client the next command.
    fn give(&mut self, to: usize, due: Instant) {
        let number = self.sent_count;
        self.sent_count += 1;
        // Two odd factors, so that neither keys nor kinds of commands come in order.
        let scattered = number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 24;
        let (key, writes) = match self.options.part {
            Part::Fill => (number % self.options.keys, true),
            _ => (
                scattered % self.options.keys,
                number.wrapping_mul(61) % 100 < self.options.writes,
            ),
        };
        let key = format!("key:{key:012}");
        let in_hash = number.is_multiple_of(2);
        let score = scattered.to_string();
        let words: &[&str] = match (self.options.target, writes) {
            (Target::Strings, true) => &["SET", &key, &self.value],
            (Target::Strings, false) => &["GET", &key],
            (Target::Collections, true) if in_hash => &["HSET", "hash", &key, &self.value],
            (Target::Collections, false) if in_hash => &["HGET", "hash", &key],
            (Target::Collections, true) => &["ZADD", "board", &score, &key],
            (Target::Collections, false) => &["ZSCORE", "board", &key],
        };
        if let Some(link) = self.links.get_mut(to) {
            link.push(words, due, self.options.wait_every);
        }
    }

    /// Sends until `is_over`, and then waits for the rest; how long each command took.
    fn run(&mut self, mut is_over: impl FnMut(u64) -> bool) -> Result<Vec<u32>, Box<dyn Error>> {
        let mut took = Vec::new();
        let began = Instant::now();
        let first = self.sent_count;
        loop {
            let ends = is_over(self.sent_count - first);
            if ends && self.links.iter().all(|link| link.due.is_empty()) {
                return Ok(took);
            }
            let now = Instant::now();
            let next = if ends {
                now + Duration::from_millis(100)
            } else if self.options.rate == 0 {
                self.top_up(now)
            } else {
                self.give_what_is_due(began, first, now)
            };
            for link in &mut self.links {
                link.send()?;
            }
            self.receive(next.saturating_duration_since(now).max(TOGETHER), &mut took)?;
        }
    }

    /// Keeps each client busy. Returns until when to wait for replies.
    fn top_up(&mut self, now: Instant) -> Instant {
        for to in 0..self.links.len() {
            // Half of them at least, as a pipeline leaves as one.
            let waiting = self.links.get(to).map_or(0, |link| link.due.len());
            if waiting <= self.options.pipeline / 2 {
                (waiting..self.options.pipeline).for_each(|_| self.give(to, now));
            }
        }
        now + Duration::from_millis(100)
    }

    /// Returns when the next command is due.
    fn give_what_is_due(&mut self, began: Instant, first: u64, now: Instant) -> Instant {
        loop {
            let seconds = (self.sent_count - first) as f64 / self.options.rate as f64;
            let due = began + Duration::from_secs_f64(seconds);
            if due > now {
                return due;
            }
            self.give((self.sent_count % self.links.len() as u64) as usize, due);
        }
    }

    fn receive(&mut self, wait: Duration, took: &mut Vec<u32>) -> Result<(), Box<dyn Error>> {
        let mut watched: Vec<PollFd<'_>> = self
            .links
            .iter()
            .map(|link| PollFd::from_borrowed_fd(link.stream.as_fd(), PollFlags::IN))
            .collect();
        poll(&mut watched, Some(&Timespec::try_from(wait)?))?;
        let ready: Vec<bool> = watched
            .iter()
            .map(|one| !one.revents().is_empty())
            .collect();
        for (link, _) in self.links.iter_mut().zip(ready).filter(|(_, ready)| *ready) {
            link.receive(&mut self.room, took)?;
        }
        Ok(())
    }
}

/// Takes a snapshot, and returns how long that took.
fn save(port: u16) -> std::io::Result<Duration> {
    let mut client = RespClient::new(TcpStream::connect((Ipv4Addr::LOCALHOST, port))?);
    let mut ask = |words: &[&str]| {
        let answer = client.call(words)?;
        std::io::Result::Ok(String::from_utf8_lossy(&answer).into_owned())
    };
    let began = Instant::now();
    let answer = ask(&["BGSAVE"])?;
    if answer.starts_with('-') {
        return Err(std::io::Error::other(answer));
    }
    while ask(&["INFO", "persistence"])?.contains("rdb_bgsave_in_progress:1") {
        std::thread::sleep(ASKING_INTERVAL);
    }
    Ok(began.elapsed())
}

fn print(name: &str, mut took: Vec<u32>, seconds: f64) {
    took.sort_unstable();
    let at = |share: f64| {
        let place = (took.len().saturating_sub(1) as f64 * share) as usize;
        took.get(place)
            .map_or(0.0, |&micros| f64::from(micros) / 1000.0)
    };
    println!(
        "part={name} seconds={seconds:.2} rate={:.0} p50={:.3} p99={:.3} p999={:.3} longest={:.3}",
        took.len() as f64 / seconds,
        at(0.5),
        at(0.99),
        at(0.999),
        at(1.0)
    );
}

fn main() -> Result<(), Box<dyn Error>> {
    let options = Options::parse();
    let mut load = Load::new(&options)?;
    let began = Instant::now();
    if options.part == Part::Fill {
        let keys = options.keys;
        let took = load.run(|sent| sent >= keys)?;
        print("fill", took, began.elapsed().as_secs_f64());
        return Ok(());
    }
    let end = began + Duration::from_secs_f64(options.seconds);
    let took = load.run(|_| Instant::now() >= end)?;
    print("steady", took, began.elapsed().as_secs_f64());
    if options.part == Part::Saving {
        let is_saved = Arc::new(AtomicBool::new(false));
        let (port, told) = (options.port, Arc::clone(&is_saved));
        let saving = std::thread::spawn(move || {
            let took = save(port);
            told.store(true, Ordering::Release);
            took
        });
        let began = Instant::now();
        let took = load.run(|_| is_saved.load(Ordering::Acquire))?;
        print("saving", took, began.elapsed().as_secs_f64());
        let save = saving
            .join()
            .map_err(|_| "the thread that saves panicked")??;
        println!("part=save seconds={:.2}", save.as_secs_f64());
    }
    Ok(())
}
