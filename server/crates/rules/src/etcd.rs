//! Rules for etcd's settings.

pub mod settings;
