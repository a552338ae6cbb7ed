//! Reads members on their hosts. Changes nothing.

pub mod service;
