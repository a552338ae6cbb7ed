//! The console's HTTP server and command line: router, sessions, event streams, API and assets.
//!
//! Handlers only adapt HTTP to `core::Console`, which has all logic, state and outbound connections. `main.rs` only
//! calls [`cli::run`]. This is a library so that tests can run the same console in their own process.

#![deny(clippy::print_stdout, clippy::print_stderr)]

/// Like `println!`, but ignores a closed pipe, as after `| head`. Any other error ends the program.
macro_rules! print_line {
    ($($argument:tt)*) => { $crate::cli::write_line(format_args!($($argument)*)) };
}

/// Like `eprintln!`, but never panics.
macro_rules! print_notice {
    ($($argument:tt)*) => { _ = std::io::Write::write_fmt(&mut std::io::stderr(), format_args!("{}\n", format_args!($($argument)*))) };
}

pub mod api;
pub mod assets;
pub mod cli;
mod edits;
pub mod events;
pub mod health;
pub mod http;
mod manual;
mod metrics;
pub mod pages;
pub mod router;
mod rpc;
pub mod serve;
pub mod session;
pub mod settings;
pub mod setup_link;
mod sign_on;
pub mod state;
pub mod tls;
mod transfers;
