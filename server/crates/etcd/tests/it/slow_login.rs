//! A real etcd whose password check takes longer than a request's deadline.

use quorate_etcd::MemberClient;
use quorate_testkit::etcd::{ETCD_3_6, EtcdCluster};
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn soak_slow_password_check_does_not_fail_a_request() {
    let etcd = EtcdCluster::start_with_flags(ETCD_3_6, 1, &["--bcrypt-cost=14".to_owned()]).await;
    let access = etcd.enable_auth(0).await.access().expect("valid credentials");
    let client = MemberClient::connect(&etcd.endpoint(0).with_access(access)).expect("a client");
    let (started, deadline) = (Instant::now(), Duration::from_millis(300));
    client.status(deadline).await.expect("the status");
    assert!(started.elapsed() > deadline, "the password check was not slow");
}
