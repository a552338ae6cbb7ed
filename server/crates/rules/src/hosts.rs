//! Rules for hosts, and parsers of their output.

pub mod firewall;
pub mod history;
pub mod jump;
pub mod mounts;
