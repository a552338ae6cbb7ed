//! Fills the data directory of a stopped console for the fleet benchmark: `many_clusters DATA_DIR COUNT NOW_MILLIS
//! URL..`. The clusters share the same real members and have no hosts. The first cluster gets a full metric history.
//! Without URLs, the clusters are copies of an existing cluster, including its hosts.

use quorate_domain::clusters::{ClusterMemberRecord, ClusterRecord, ConnectionMode, Layout, Scheme};
use quorate_domain::etcd::version::Version;
use quorate_domain::json_u64::JsonU64;
use quorate_domain::monitoring::history::Sample;
use quorate_domain::{ClusterId, Timestamp};
use quorate_store::{METRICS_DATABASE_FILE, MasterKey, MetricStore, Store};
use std::env;
use std::error::Error;
use std::path::{Path, PathBuf};

fn record(n: u32, urls: &[String]) -> ClusterRecord {
    let member = |(index, url): (usize, &String)| ClusterMemberRecord {
        name: format!("member{index}"),
        host: None,
        client_url: url.clone(),
        peer_url: format!("http://member{index}"),
        data_dir: String::new(),
        layout: Layout::unmanaged("this is a benchmark"),
    };
    let mut id = [0; 10];
    // Spread the IDs like random ones, because a cluster's ID determines its polling offset.
    id.iter_mut().zip(n.wrapping_mul(2_654_435_761).to_le_bytes().iter().cycle()).for_each(|(to, from)| *to = *from);
    ClusterRecord {
        id: ClusterId::from_random(id),
        name: format!("cluster-{n:04}"),
        scheme: Scheme::Http,
        reach: ConnectionMode::Direct,
        version: Version::new(3, 5, 16),
        token: String::new(),
        quota: JsonU64(2 << 30),
        members: urls.iter().enumerate().map(member).collect(),
        created_at: Timestamp(1),
        adopted: true,
        access: None,
    }
}

/// Saves and prunes 31 days of samples hour by hour, and returns the size of the file.
async fn fill_metric_history(dir: &Path, cluster: &ClusterRecord, now: i64) -> Result<u64, Box<dyn Error>> {
    let history = MetricStore::open(dir).await?;
    for hour in (0..31 * 24).rev() {
        let mut samples = Vec::new();
        for minute in (hour * 60..(hour + 1) * 60).rev() {
            for (member, number) in cluster.members.iter().zip(1..) {
                let noise = (minute * 7919 * number % 1000) as f64;
                let size = 1e9 - (minute % 10_000) as f64 * 65_536.0;
                let [fsync, commit, rtt] = [2000.0, 4000.0, 500.0].map(|micros| (micros + noise) / 1e6);
                let values =
                    [size, size / 2.0, 2_147_483_648.0, noise / 7.0, fsync, commit, rtt, noise, size + noise * 4096.0];
                samples.push(Sample {
                    at: Timestamp(now - minute * 60_000),
                    member: member.name.clone(),
                    values: values.map(Some),
                });
            }
        }
        history.save(&cluster.id, &samples).await?;
        history.prune(Timestamp(now - hour * 3_600_000)).await?;
    }
    history.close().await;
    Ok(std::fs::metadata(dir.join(METRICS_DATABASE_FILE))?.len())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = env::args().skip(1);
    let (Some(dir), Some(count), Some(now)) = (arguments.next().map(PathBuf::from), arguments.next(), arguments.next())
    else {
        return Err("usage: many_clusters DATA_DIR COUNT NOW_MILLIS URL..".into());
    };
    let (count, urls): (u32, Vec<String>) = (count.parse()?, arguments.collect());
    let store = Store::open(&dir, MasterKey::load_or_create(&dir, None)?).await?;
    let template = store.clusters().await?.pop().filter(|_| urls.is_empty());
    let mut tx = store.begin().await?;
    for n in 0..count {
        let record = record(n, &urls);
        let record = match template.clone() {
            Some(template) => ClusterRecord { id: record.id, name: record.name, ..template },
            None => record,
        };
        tx.insert_cluster(&record).await?;
        tx.set_labels(&record.id, &[format!("env={}", if n % 4 == 0 { "prod" } else { "test" })]).await?;
    }
    tx.commit().await?;
    store.close().await;
    let first = record(0, &urls);
    let bytes = fill_metric_history(&dir, &first, now.parse()?).await?;
    println!("{}", serde_json::json!({"charted": first.id, "history_bytes": bytes}));
    Ok(())
}
