//! Member operations on a cluster without registered hosts, through the client ports only.

use crate::keys::ClusterFixture;
use quorate_testkit::etcd::{EtcdCluster, SETTLE_TIMEOUT};
use quorate_testkit::json::ValueExt;
use quorate_testkit::until::until;
use secrecy::ExposeSecret;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn soak_learner_is_promoted_when_etcd_authentication_is_enabled() {
    // Use 3.5.30, which requires authentication for the Status RPC. The default release (3.5.16) reports a learner's
    // status without it.
    let mut etcd = EtcdCluster::start_version("3.5.30", 1).await;
    let learner = etcd.add_learner(0).await;
    let name = etcd.member(learner).name().to_owned();
    let login = etcd.enable_auth(0).await;
    let credentials = json!({"user": login.user, "password": login.password.expose_secret()});
    let fixture = ClusterFixture::with_cluster(etcd, credentials).await;
    let member = async || {
        let view = fixture.get("", &[]).await;
        view["members"].items().find(|member| member["name"] == name).cloned().unwrap_or_default()
    };
    until(SETTLE_TIMEOUT, "the learner is listed", async || member().await["role"] == "learner").await;

    let params = json!({"cluster": fixture.cluster, "member": member().await["id"]});
    fixture.admin.run("promote_member", params).await;
    until(SETTLE_TIMEOUT, "the member is a voter", async || member().await["role"] == "voter").await;
}
