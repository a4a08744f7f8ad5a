//! Imitates the distance between zones: a TCP proxy on loopback that delays all data, in both
//! directions. It needs no privileges, unlike netem. It ends when its standard input closes.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::num::NonZero;
use std::thread;
use std::time::{Duration, Instant};

use clap::Parser;
use holdfast_benches::Outcome;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::thread::set_current_timer_slack;

const READ_BYTES: usize = 256 * 1024;

/// Forwards a port with a delay. Prints a line once it listens.
#[derive(Parser)]
struct Options {
    /// The port to listen on.
    #[arg(long)]
    from: u16,
    /// The server's port on this machine.
    #[arg(long)]
    to: u16,
    /// Each direction adds half of this.
    #[arg(long)]
    round_trip_micros: u64,
}

fn main() -> Outcome<()> {
    let options = Options::parse();
    let delay = Duration::from_micros(options.round_trip_micros) / 2;
    // By default, Linux lets a timer fire 50 µs late. New threads inherit this setting.
    set_current_timer_slack(NonZero::new(1))?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, options.from))?;
    println!("listening");
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            thread::spawn(move || serve(&client, options.to, delay));
        }
    });
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}

/// An error only closes the client's connection, as it would without the proxy.
fn serve(client: &TcpStream, port: u16, delay: Duration) -> io::Result<()> {
    let server = &TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    thread::scope(|scope| {
        for (source, sink) in [(client, server), (server, client)] {
            scope.spawn(move || {
                let _ = forward(source, sink, delay);
                sink.shutdown(Shutdown::Write)
            });
        }
    });
    Ok(())
}

/// Keeps reading while earlier data waits, so the delay does not limit the throughput.
fn forward(mut source: &TcpStream, mut sink: &TcpStream, delay: Duration) -> Outcome<()> {
    sink.set_nodelay(true)?;
    let mut buffer = vec![0; READ_BYTES];
    let mut in_flight = VecDeque::<(Instant, Vec<u8>)>::new();
    loop {
        if let Some((due, bytes)) = in_flight.front()
            && !is_readable_before(source, *due)?
        {
            sink.write_all(bytes)?;
            in_flight.pop_front();
            continue;
        }
        match source.read(&mut buffer)? {
            0 => break,
            count => in_flight.push_back((Instant::now() + delay, buffer[..count].to_vec())),
        }
    }
    thread::sleep(delay);
    for (_, bytes) in in_flight {
        sink.write_all(&bytes)?;
    }
    Ok(())
}

fn is_readable_before(stream: &TcpStream, time: Instant) -> Outcome<bool> {
    let Some(wait) = time.checked_duration_since(Instant::now()) else {
        return Ok(false);
    };
    let mut watched = [PollFd::new(stream, PollFlags::IN)];
    Ok(poll(&mut watched, Some(&Timespec::try_from(wait)?))? > 0)
}
