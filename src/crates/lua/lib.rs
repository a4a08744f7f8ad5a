//! The Lua 5.1 sandbox for scripts (EVAL) and functions (FCALL).
//!
//! The sandbox knows nothing of the server. The server gives a [`Vm`] a [`Job`] and resumes it. The
//! VM yields a [`Request`] when the script calls a command or has used up its time slice.
//!
//! | module | job |
//! |---|---|
//! | `vm` | the server's handle: a Lua state on its own stack |
//! | `interpreter` | the job loop that runs on that stack |
//! | `functions` | which library defines which function |
//! | `stdlib/` | the globals and libraries that scripts see |
//! | `native` | argument checks and errors for library functions written in Rust |
//! | `ffi` | the stack of a library function, on Lua's C API |
//! | `command`, `argv` | `redis.call`: a command's arguments, and its reply as Lua values |
//! | `result` | converts a script's return value to a reply |
//! | `limits`, `output`, `hook` | bounds on memory, buffers and time |
//! | `slots` | storage for compiled scripts and registered functions |
//! | `build.rs` | compiles Lua with a few patches |

mod argv;
mod command;
mod ffi;
mod functions;
mod hook;
mod interpreter;
mod limits;
mod native;
mod output;
mod result;
mod slots;
mod stdlib;
mod vm;

pub use argv::{Argv, number_text};
pub use functions::{FunctionInfo, FunctionRegistry, LoadedLibrary};
pub use limits::Limits;
pub use vm::{Invocation, Job, Kind, Outcome, Request, Vm};
