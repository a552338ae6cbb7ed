//! Vaults on a real file system and a real S3 server, with snapshots from a real etcd, in one binary. Each test has its
//! own directory and server (`support`).

#[cfg(test)]
#[path = "it/aws_chain.rs"]
mod aws_chain;
#[cfg(test)]
#[path = "it/crash.rs"]
mod crash;
#[cfg(test)]
#[path = "it/encryption.rs"]
mod encryption;
#[cfg(test)]
#[path = "it/etcd.rs"]
mod etcd;
#[cfg(test)]
#[path = "it/local.rs"]
mod local;
#[cfg(test)]
#[path = "it/s3.rs"]
mod s3;
#[cfg(test)]
#[path = "it/support.rs"]
mod support;
