//! The server as an operating system process.

mod banner;
mod failures;
mod file_descriptors;
mod installation;
mod systemd;
