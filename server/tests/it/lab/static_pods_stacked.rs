//! Stacked kubeadm control planes, verified with kubectl against the API server of each node.

use super::TIMEOUT;
use super::containers_fixture::{ContainerCluster, run_stage};
use quorate_testkit::until::until_some;
use serde_json::{Value, json};
use std::time::Duration;

const ETCD_PID_SCRIPT: &str = "pgrep -x etcd || true";
const AWAIT_API_SERVER_SCRIPT: &str = "await 'kubectl get --raw /readyz'";
const CREATE_SHOP_SCRIPT: &str = r#"kubectl create namespace shop
await 'kubectl -n shop get serviceaccount/default configmap/kube-root-ca.crt'
kubectl -n shop create secret generic database --from-literal=password=original
kubectl -n shop create deployment web --image=example.com/web:1
kubectl -n shop expose deployment web --type=NodePort --port=80
kubectl create -f - <<END
{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "shop"}, "spec": {"hostPath": {"path": "/srv/shop"},
  "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "persistentVolumeReclaimPolicy": "Retain"}}
{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data", "namespace": "shop"},
  "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}
END"#;
/// Waits for the controllers, and prints the objects without the fields that change when they are written back.
const PRINT_SHOP_SCRIPT: &str = r#"await 'kubectl -n shop get pvc data | grep Bound && kubectl get pv shop | grep Bound'
await 'kubectl -n shop get pods --output=name | grep web'
cluster_wide=$(kubectl get namespace/shop pv/shop --output=json)
namespaced=$(kubectl -n shop get serviceaccounts,configmaps,secrets,deployments,replicasets,services,pvc --output=json)
printf %s "$cluster_wide$namespaced" | jq --sort-keys '.items[] | del(.status, .metadata.resourceVersion)'"#;

impl ContainerCluster {
    pub(super) async fn adopt_stacked_kubeadm() -> Self {
        let test = Self::adopt("kubeadm.sh", "stacked", 3).await;
        test.exec_on_members(AWAIT_API_SERVER_SCRIPT).await;
        test.assert_kubectl_applies("kept").await;
        test
    }

    /// Creates the config map `name` and reads it on every node. Does not wait for the API servers, because they must
    /// already be ready when an operation ends.
    async fn assert_kubectl_applies(&self, name: &str) {
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}});
        self.exec_with_helpers(0, &format!("echo '{object}' | kubectl apply -f -")).await;
        self.exec_on_members(&format!("kubectl get configmap kept {name}")).await;
    }

    async fn etcd_revision(&self) -> u64 {
        let status = self.exec_with_helpers(0, "etcdctl endpoint status --write-out=json").await;
        let status: Value = serde_json::from_str(&status).expect("JSON");
        status[0]["Status"]["header"]["revision"].as_u64().expect("revision")
    }

    async fn restore_deleted_namespace(&self) {
        self.exec_with_helpers(0, CREATE_SHOP_SCRIPT).await;
        let before = self.exec_with_helpers(0, PRINT_SHOP_SCRIPT).await;
        assert_eq!(before.matches("\n  \"kind\": ").count(), 9, "{before}");
        let delete_script = "kubectl delete namespace shop --wait=false
            await 'kubectl get namespace shop 2>&1 | grep NotFound'";
        self.exec_with_helpers(0, delete_script).await;

        self.run("undo_changes", json!({"cluster": self.cluster.id, "namespace": "shop"})).await;
        for after in self.exec_on_members(PRINT_SHOP_SCRIPT).await {
            assert_eq!(after, before);
        }
    }

    async fn restore_config_map(&self) {
        let params = self.prepare_restore().await;
        self.exec_with_helpers(0, "kubectl delete configmap kept; kubectl create configmap later").await;
        let revision = self.etcd_revision().await;
        let operation = self.run_until("waiting", "restore_in_place", params).await;
        let list_control_plane_script = "ps -eo comm | grep ^kube- || true";
        assert_eq!(self.exec_on_members(list_control_plane_script).await, [""; 3], "the control plane is not held");
        self.open_to_clients(&operation).await;
        for listed in self.exec_on_members("kubectl get configmaps --output=name").await {
            assert!(listed.contains("configmap/kept") && !listed.contains("configmap/later"), "{listed}");
        }
        assert!(self.etcd_revision().await > revision);
        self.exec_on_members("await 'pgrep ^kube-controller && pgrep ^kube-scheduler'").await;
        self.assert_restored().await;
    }

    async fn assert_plans_refer_user_to_kubeadm(&self) {
        let upgrade = json!({"cluster": self.cluster.id, "version": "3.7.5"});
        self.assert_refused("upgrade_cluster", upgrade, "kubeadm upgrade").await;
        self.assert_refused("rotate_ca", self.cluster.params(), "kubeadm").await;
        let plan = self.cluster.plan("edit_settings", self.quota_params()).await;
        assert!(plan.to_string().contains("extraArgs"), "{}", plan["warnings"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_kubernetes_works_after_a_restore_a_recovery_and_a_rejoin() {
    let mut test = ContainerCluster::adopt_stacked_kubeadm().await;
    assert!(test.cluster.assert_activity_is_harmless().await["clients"].to_string().contains("kube-apiserver"));
    run_stage("deleted namespace", test.restore_deleted_namespace()).await;
    run_stage("restore", test.restore_config_map()).await;
    let params = test.lose_quorum().await;
    run_stage("quorum recovery", test.recover(params)).await;
    test.assert_kubectl_applies("recovered").await;
    run_stage("rejoin", test.rejoin()).await;
    test.exec_on_members(AWAIT_API_SERVER_SCRIPT).await;
    test.assert_kubectl_applies("rejoined").await;
    run_stage("renewal", test.renew_certificates()).await;
    test.assert_kubectl_applies("renewed").await;
    run_stage("kubeadm's tasks", test.assert_plans_refer_user_to_kubeadm()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_recovery_stops_etcd_under_a_kubelet_that_never_reached_its_api_server() {
    let mut test = ContainerCluster::adopt_stacked_kubeadm().await;
    let params = test.lose_quorum().await;
    let (lab, survivor) = (&test.cluster.env.lab, test.cluster.host(0));
    lab.kill(survivor).await;
    lab.start(survivor).await;
    test.exec_with_helpers(0, "await 'curl -f http://127.0.0.1:2381/livez'").await;
    run_stage("quorum recovery", test.recover(params)).await;
    test.assert_kubectl_applies("recovered").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn soak_rolling_restart_waits_for_the_api_server_of_each_node() {
    let test = ContainerCluster::adopt_stacked_kubeadm().await;
    let before = test.exec_on_members(ETCD_PID_SCRIPT).await;
    let operation = test.cluster.env.app.start_operation("rolling_restart", test.cluster.params()).await;
    let first = until_some(TIMEOUT, "a member stops", async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        test.exec_on_members(ETCD_PID_SCRIPT).await.iter().zip(&before).position(|(now, old)| now != old)
    })
    .await;
    // The API server stays frozen until well after its etcd is healthy again.
    let freeze_api_server_script = "kill -STOP $(pgrep -x kube-apiserver)
        await 'etcdctl endpoint health'; sleep 20";
    test.exec_with_helpers(first, freeze_api_server_script).await;
    let pids_during_restart = test.exec_on_members(ETCD_PID_SCRIPT).await;
    assert!(
        (0..3).all(|host| host == first || pids_during_restart[host] == before[host]),
        "{before:?} {pids_during_restart:?}"
    );
    test.exec_with_helpers(first, "kill -CONT $(pgrep -x kube-apiserver)").await;
    test.wait_and_assert_state(&operation, "done").await;
    test.assert_kubectl_applies("restarted").await;
    assert!(test.exec_on_members(ETCD_PID_SCRIPT).await.iter().zip(&before).all(|(now, old)| now != old));
    test.assert_healthy().await;
}
