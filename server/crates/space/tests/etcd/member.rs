//! One real etcd member.

use quorate_etcd::etcd_client::{Client, CompactionOptions, StatusResponse};
use quorate_space::{Analysis, analyze};
use quorate_testkit::etcd::EtcdCluster;
use std::io::Write;

pub struct Member {
    pub etcd: Client,
    _cluster: EtcdCluster,
}

impl Member {
    pub async fn start(version: &str, flags: &[&str]) -> Self {
        let flags: Vec<String> = flags.iter().map(ToString::to_string).collect();
        let cluster = EtcdCluster::start_with_flags(version, 1, &flags).await;
        let etcd = Client::connect([cluster.member(0).client_url()], None).await.expect("a client");
        Self { etcd, _cluster: cluster }
    }

    pub async fn status(&mut self) -> StatusResponse {
        self.etcd.status().await.expect("a status")
    }

    pub async fn revision(&mut self) -> i64 {
        self.status().await.header().expect("a header").revision()
    }

    /// Returns when etcd has deleted the records from its file.
    pub async fn compact(&mut self, revision: i64) {
        self.etcd.compact(revision, Some(CompactionOptions::new().with_physical())).await.expect("compacted");
    }

    /// Returns the new size of the database.
    pub async fn defragment(&mut self) -> u64 {
        self.etcd.defragment().await.expect("defragmented");
        self.status().await.db_size().cast_unsigned()
    }

    pub async fn analyze_snapshot(&mut self) -> Analysis {
        let mut file = tempfile::tempfile().expect("a file");
        let mut stream = self.etcd.snapshot().await.expect("a snapshot");
        while let Some(chunk) = stream.message().await.expect("a chunk") {
            file.write_all(chunk.blob()).expect("written");
        }
        analyze(&file, &mut |_, _| true).expect("an analysis")
    }
}
