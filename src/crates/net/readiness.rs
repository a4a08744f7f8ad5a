//! Asks the kernel about a socket. The runtime knows only what its last poll has reported, which
//! after a pause of the process may be long ago.

use std::os::fd::{AsRawFd, RawFd};

/// Whether a listening socket has connections that are not accepted yet.
pub fn has_backlog(listener: &impl AsRawFd) -> bool {
    is_ready(listener.as_raw_fd(), libc::POLLIN)
}

/// Whether the other side has closed, half-closed or reset the connection, even if input is unread.
pub(crate) fn has_hung_up(socket: RawFd) -> bool {
    is_ready(socket, libc::POLLRDHUP)
}

#[expect(unsafe_code, reason = "tokio cannot poll a socket on demand")]
fn is_ready(socket: RawFd, events: libc::c_short) -> bool {
    let mut request = libc::pollfd {
        fd: socket,
        events,
        revents: 0,
    };
    // SAFETY: `request` is one initialized entry that outlives the call, and the count is 1.
    unsafe { libc::poll(&raw mut request, 1, 0) > 0 }
}
