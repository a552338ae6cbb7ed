//! The client against real etcd processes.

mod access;
mod applications;
mod auto_tls;
mod content;
mod etcd;
mod keys;
mod large_watch;
mod leaderless;
mod listeners;
mod slow_login;
mod snapshot;
