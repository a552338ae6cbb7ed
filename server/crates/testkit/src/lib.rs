//! What tests need and no product code may use: real etcd processes, lab hosts, a real provider of single sign-on, and waiting
//! for conditions.
//!
//! Invariant: nothing here stands in for etcd or SSH; it starts the real ones and takes them away again.

pub mod app;
pub mod etcd;
pub mod host_ca;
pub mod lab;
pub mod oidc_provider;
pub mod pki;
#[cfg(feature = "s3")]
pub mod s3;
pub mod until;
