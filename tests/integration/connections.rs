//! The life of a client connection, and the CLIENT command.

mod client_command;
mod client_filters;
mod counts;
mod disconnects;
mod large_replies;
