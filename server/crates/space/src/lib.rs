//! Explains what fills an etcd database.
