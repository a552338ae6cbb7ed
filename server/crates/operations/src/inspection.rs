//! Reads members on their hosts. Changes nothing.

pub(crate) mod host;
pub mod service;
pub(crate) mod tls;
