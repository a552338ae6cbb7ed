use super::*;

const LIST: &str = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380";
const BASE: &str = "listen-peer-urls=http://10.0.0.1:2380 listen-client-urls=http://10.0.0.1:2379";

/// `BASE` with the assignments in `text`.
fn settings(text: &str) -> Settings {
    let pairs = BASE.split(' ').chain(text.split(' ')).filter_map(|word| word.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

fn listed(name: &str, peer_url: &str, client_url: &str) -> Listed {
    let client_urls = client_url.split_whitespace().map(str::to_owned).collect();
    Listed { name: name.into(), peer_urls: vec![peer_url.into()], client_urls }
}

struct Case {
    member: Listed,
    database_bytes: u64,
    data: DataChoice,
    is_containerized: bool,
}

fn case() -> Case {
    let member = listed("a", "http://10.0.0.1:2380", "http://10.0.0.1:2379");
    Case { member, database_bytes: 100, data: DataChoice::KnownGood, is_containerized: false }
}

impl Case {
    /// The corrections as assignments. All of them must have `reason`.
    #[track_caller]
    fn corrected(&self, known_good: &str, present: Option<&str>, reason: Reason) -> Result<String, Reason> {
        let (known_good, present) = (settings(known_good), present.map(settings));
        let members = [self.member.clone(), listed("b", "http://10.0.0.2:2380", "")];
        let facts = SettingFacts {
            known_good: &known_good,
            present: present.as_ref(),
            member: &self.member,
            members: &members,
            database_bytes: self.database_bytes,
            data: self.data,
            is_containerized: self.is_containerized,
        };
        let corrections = facts.corrections()?;
        assert!(corrections.iter().all(|correction| correction.reason == reason), "{corrections:?}");
        let assignments = corrections.into_iter().map(|c| format!("{}={}", c.name, c.value.unwrap_or_default()));
        Ok(Vec::from_iter(assignments).join(" "))
    }
}

fn ok(text: &str) -> Result<String, Reason> {
    Ok(text.to_owned())
}

#[test]
fn timeouts_limits_listeners_and_logging_return() {
    let known_good = "election-timeout=1000 max-request-bytes=9 log-level=info";
    let present = "election-timeout=5 listen-client-urls=http://127.0.0.1:2379 listen-metrics-urls=http://a:1";
    for present in [Some(present), None] {
        assert_eq!(case().corrected(known_good, present, Reason::Urls), ok(""));
    }
}

#[test]
fn force_new_cluster_never_returns() {
    for present in [Some(""), Some("force-new-cluster=true"), None] {
        let corrected = |known_good| case().corrected(known_good, present, Reason::ForceNewCluster);
        assert_eq!(corrected("force-new-cluster=true"), ok("force-new-cluster="));
        assert_eq!(corrected("force-new-cluster=false"), ok(""));
    }
}

#[test]
fn lower_quota_returns_only_if_the_database_fits() {
    let corrected = |known_good: i64, present: Option<&str>| {
        case().corrected(&format!("quota-backend-bytes={known_good}"), present, Reason::Quota)
    };
    assert_eq!(corrected(101, Some("quota-backend-bytes=500")), ok(""));
    assert_eq!(corrected(100, Some("quota-backend-bytes=500")), ok("quota-backend-bytes=500"));
    assert_eq!(corrected(100, Some("")), ok("quota-backend-bytes="), "the default is higher");
    assert_eq!(corrected(100, Some("quota-backend-bytes=50")), ok(""), "the quota rises");
    assert_eq!(corrected(100, Some("quota-backend-bytes=0100")), ok(""), "the quota stays");
    assert_eq!([corrected(100, None), corrected(100, Some("quota-backend-bytes=8GB"))], [ok(""), ok("")], "a typo");
    assert_eq!([corrected(101, None), corrected(-1, None)], [ok(""), ok("")]);
}

#[test]
fn directories_stay_if_the_data_has_moved() {
    let corrected = |case: Case, present| case.corrected("data-dir=/old wal-dir=/wal", present, Reason::DataMoved);
    let moved = || Case { data: DataChoice::Present, ..case() };
    assert_eq!(corrected(case(), Some("data-dir=/new")), ok(""));
    assert_eq!(corrected(moved(), Some("data-dir=/new")), ok("data-dir=/new wal-dir="));
    assert_eq!(corrected(moved(), None), Err(Reason::DataMoved));
    assert_eq!(corrected(Case { is_containerized: true, ..moved() }, Some("data-dir=/new")), Err(Reason::DataMoved));
}

#[test]
fn peer_urls_and_tls_return_only_towards_the_member_list() {
    let corrected = |url: &str, known_good: &str, present: Option<&str>| {
        Case { member: listed("a", url, ""), ..case() }.corrected(known_good, present, Reason::Urls)
    };
    let tls = "listen-peer-urls=https://10.0.0.1:2380 peer-cert-file=/c";
    assert_eq!(corrected("http://10.0.0.1:2380", "", Some(tls)), ok(""));
    assert_eq!(corrected("https://10.0.0.1:2380", "", Some(tls)), ok(tls));
    assert_eq!(corrected("https://10.0.0.1:2380", "", None), Err(Reason::Urls));

    for url in ["http://10.0.0.1:2390", "http://10.0.0.9:2380"] {
        let moved = format!("listen-peer-urls={url}");
        assert_eq!(corrected(url, "", Some(&moved)), ok(&moved));
    }
    let moved = Some("listen-peer-urls=http://10.0.0.9:2380");
    for fitting in ["listen-peer-urls=http://0.0.0.0:2380", "initial-advertise-peer-urls=x,http://10.0.0.9:2380/"] {
        assert_eq!(corrected("http://10.0.0.9:2380", fitting, moved), ok(""));
    }
}

#[test]
fn listeners_behind_a_name_or_a_proxy_return() {
    let corrected =
        |url: &str, present| Case { member: listed("a", url, ""), ..case() }.corrected("", present, Reason::Urls);
    let other = Some("listen-peer-urls=http://10.0.0.1:9");
    assert_eq!([corrected("http://db1:2380", other), corrected("http://db1:2380", None)], [ok(""), ok("")]);
    assert_eq!(corrected("https://proxy:443", Some("log-level=debug")), ok(""));
    assert_eq!(corrected("https://proxy:443", other), Err(Reason::Urls));
}

#[test]
fn client_address_returns_but_not_an_unlisted_scheme_or_port() {
    let corrected = |url: &str, rest: &str| {
        let member = listed("a", "http://10.0.0.1:2380", url);
        Case { member, ..case() }.corrected("", Some(&format!("listen-client-urls={url} {rest}")), Reason::Urls)
    };
    assert_eq!(corrected("http://127.0.0.1:2379", ""), ok(""));
    assert_eq!(corrected("http://10.0.0.1:4001", ""), ok("listen-client-urls=http://10.0.0.1:4001"));
    assert_eq!(
        corrected("https://10.0.0.1:2379", "cert-file=/c"),
        ok("listen-client-urls=https://10.0.0.1:2379 cert-file=/c")
    );
}

#[test]
fn initial_cluster_returns_only_if_it_matches_the_member_list() {
    let corrected = |known_good: &str, present: Option<&str>| case().corrected(known_good, present, Reason::Bootstrap);
    let (old, current) = ("initial-cluster=a=http://10.0.0.1:2380", format!("initial-cluster={LIST}"));
    let reordered = "initial-cluster=b=http://10.0.0.2:2380,a=http://10.0.0.1:2380";

    assert_eq!(corrected(reordered, Some(old)), ok(""));
    assert_eq!(corrected(old, Some(reordered)), ok(&format!("{reordered} initial-cluster-state=existing")));
    for present in [Some("initial-cluster=x"), Some(""), None] {
        assert_eq!(corrected(old, present), ok(&format!("{current} initial-cluster-state=existing")));
    }
    assert_eq!(corrected(old, Some(old)), ok(""), "an unchanged list is not part of the change");
}

#[test]
fn initial_cluster_state_never_returns_from_existing_to_new() {
    let corrected = |known_good, present| case().corrected(known_good, Some(present), Reason::Bootstrap);
    let (new, existing) = ("initial-cluster-state=new", "initial-cluster-state=existing");
    assert_eq!(corrected(new, existing), ok(existing));
    assert_eq!([corrected(existing, new), corrected(existing, existing)], [ok(""), ok("")]);
}

fn data(revision: u64, index: u64) -> StoredData {
    StoredData { cluster: "c1".into(), is_intact: true, revision: Some(revision), index, ..StoredData::default() }
}

fn open(revision: u64, index: u64) -> StoredData {
    StoredData { is_open: true, ..data(revision, index) }
}

#[test]
fn earlier_directory_returns_only_with_the_newest_data() {
    use DataChoice::{KnownGood, Present};
    let choice = |known_good: Option<StoredData>, present: Option<StoredData>| {
        newest_data(known_good.as_ref(), present.as_ref(), "c1", 20).map(|(choice, _)| choice)
    };
    let foreign = || Some(StoredData { cluster: "c2".into(), ..open(99, 99) });

    for present in [None, foreign(), Some(open(1, 30)), Some(data(5, 19)), Some(data(5, 20))] {
        assert_eq!(choice(Some(data(5, 20)), present), Ok(KnownGood));
    }
    for present in [data(6, 20), data(5, 21), open(5, 19)] {
        assert_eq!(choice(Some(data(5, 20)), Some(present)), Ok(Present));
    }
    assert_eq!(choice(None, Some(data(5, 20))), Ok(Present));

    let unreadable = StoredData { is_intact: false, revision: None, ..data(0, 30) };
    assert_eq!(choice(Some(data(5, 20)), Some(unreadable)), Err(Reason::NoData), "it may be newer");
    for known_good in [None, foreign(), Some(data(5, 19)), Some(StoredData { is_intact: false, ..data(5, 20) })] {
        assert_eq!(choice(known_good, None), Err(Reason::NoData));
    }
}

#[test]
fn only_a_directory_with_writes_is_abandoned() {
    assert!(abandons_writes(DataChoice::KnownGood, &open(2, 9)));
    assert!(!abandons_writes(DataChoice::KnownGood, &open(1, 9)));
    assert!(abandons_writes(DataChoice::KnownGood, &data(2, 9)), "somebody has stopped etcd");
    assert!(!abandons_writes(DataChoice::Present, &open(2, 9)));
}

#[test]
fn databases_must_agree_on_the_cluster_and_its_peers() {
    let stored = |cluster: &str, name: &str, url: &str| (cluster.to_owned(), vec![listed(name, url, "")]);
    let first = stored("c1", "a", "http://a:1");
    let agreed = |other| agreed_membership(&[first.clone(), other]).cloned();

    assert_eq!(agreed(stored("c1", "", "http://a:1")), Ok(first.clone()));
    assert_eq!(agreed(stored("c2", "a", "http://a:1")), Err(Reason::ListsDiffer));
    assert_eq!(agreed(stored("c1", "a", "http://b:1")), Err(Reason::ListsDiffer));
    assert_eq!(agreed_membership(&[]), Err(Reason::NoData));
}

#[test]
fn older_binary_never_returns() {
    let [older, known_good, newer] = [1, 2, 3].map(|patch| Version::new(3, 5, patch));
    assert_eq!(check_version(true, known_good, Some(newer)), Err(Reason::Binary));
    assert_eq!(check_version(false, known_good, Some(newer)), Ok(()));
    for latest in [Some(older), Some(known_good), None] {
        assert_eq!(check_version(true, known_good, latest), Ok(()));
    }
}

#[test]
fn blocks_and_the_files_of_other_services_are_never_touched() {
    let checks = [FileScope::Member, FileScope::Block, FileScope::Shared].map(FileScope::check);
    assert_eq!(checks, [Ok(()), Err(Reason::Blocked), Err(Reason::Shared)]);
}

#[test]
fn only_new_host_wide_variables_are_cancelled() {
    let present =
        ["PATH", "HTTPS_PROXY", "no_proxy", "ETCD_UNSUPPORTED_ARCH", "DefaultLimitNOFILE", "the unit a.service"];
    assert_eq!(new_variables(Some(&["PATH".to_owned()].into()), present), ["HTTPS_PROXY", "no_proxy"]);
    assert!(new_variables(None, present).is_empty());
}

const USABLE: CertificateFacts = CertificateFacts { is_valid: true, suits_peers: true, matches_key: true };
const EXPIRED: CertificateFacts = CertificateFacts { is_valid: false, ..USABLE };
const FOREIGN: CertificateFacts = CertificateFacts { suits_peers: false, ..USABLE };
const OTHER_KEY: CertificateFacts = CertificateFacts { matches_key: false, ..USABLE };

#[test]
fn authority_returns_only_if_it_is_valid_and_trusts_the_peers() {
    let checks = [OTHER_KEY, EXPIRED, FOREIGN].map(CertificateFacts::check_authority);
    assert_eq!(checks, [Ok(()), Err(Reason::Authority), Err(Reason::Authority)]);
}

#[test]
fn certificate_returns_only_if_it_is_valid_trusted_and_matches_the_key() {
    use CertificateChoice::{Issue, KnownGood, Present};
    let facts = |known_good, replacement| KeyPairFacts { known_good, replacement, holds_key: false, can_issue: true };

    assert_eq!(facts(USABLE, Some(USABLE)).choice(), Ok(KnownGood));
    for unusable in [EXPIRED, FOREIGN, OTHER_KEY] {
        assert_eq!(facts(unusable, Some(USABLE)).choice(), Ok(Present));
        let broken = facts(unusable, Some(unusable));
        assert_eq!(broken.choice(), Ok(Issue));
        assert_eq!(KeyPairFacts { can_issue: false, ..broken }.choice(), Err(Reason::NoCertificate));
    }
    assert_eq!(KeyPairFacts { holds_key: true, ..facts(USABLE, Some(FOREIGN)) }.choice(), Ok(Issue));
    assert_eq!([facts(EXPIRED, None).choice(), facts(OTHER_KEY, None).choice()], [Ok(KnownGood), Ok(Issue)]);
}

#[test]
fn voter_restarts_alone_and_only_if_the_change_was_applied() {
    let restart = |has_data_open, is_applied, may_vote| ProcessFacts { has_data_open, is_applied, may_vote }.restart();
    assert_eq!([restart(true, false, true), restart(true, false, false)], [Restart::None; 2]);
    assert_eq!(restart(true, true, true), Restart::Alone);
    assert_eq!(
        [restart(true, true, false), restart(false, true, true), restart(false, false, true)],
        [Restart::Together; 3]
    );
}
