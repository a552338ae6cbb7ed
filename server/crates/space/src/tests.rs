//! Tests on written files. The crate's integration tests compare the results with real etcd.

use crate::pass::analyze_within;
use crate::{Analysis, Measure, analyze};
use prost::Message;
use quorate_bolt::Writer;
use quorate_domain::keys::Key;
use quorate_domain::keys::space::{SpaceGrouping as By, SpaceQuery, SpaceRow, SpaceUsage};
use std::collections::HashMap;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;

#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    create_revision: u64,
    #[prost(uint64, tag = "3")]
    mod_revision: u64,
    #[prost(uint64, tag = "4")]
    version: u64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

/// Each write is a key and the length of its value, or `None` for a deletion.
fn database(writes: &[(String, Option<usize>)]) -> File {
    let mut writer = Writer::new(tempfile::tempfile().unwrap()).unwrap();
    let mut versions = HashMap::new();
    for (revision, (name, length)) in (2_u64..).zip(writes) {
        let mut row_key = [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat();
        let (mut row, version) = (KeyValue { key: name.clone().into(), ..Default::default() }, versions.entry(name));
        let version = version.or_insert(0);
        if let Some(length) = length {
            *version += 1;
            row = KeyValue {
                create_revision: 2,
                mod_revision: revision,
                version: *version,
                value: vec![7; *length],
                ..row
            };
        } else {
            *version = 0;
            row_key.push(b't');
        }
        writer.put(&row_key, &row.encode_to_vec()).unwrap();
    }
    writer.end_bucket(b"key").unwrap();
    writer.finish().unwrap()
}

fn puts(count: usize, length: usize, name: impl Fn(usize) -> String) -> Vec<(String, Option<usize>)> {
    (0..count).map(|n| (name(n), Some(length))).collect()
}

fn analysis_of(writes: &[(String, Option<usize>)]) -> Analysis {
    analyze(&database(writes), &mut |_, _| true).unwrap()
}

fn kubernetes(reports: usize) -> Analysis {
    let writes = [
        puts(1, 10, |_| "/k8s/namespaces/kube-system".into()),
        puts(reports, 5000, |n| format!("/k8s/wg.io/reports/scanner/{n}")),
        puts(10, 9000, |n| format!("/k8s/secrets/charts/{n}")),
        puts(2, 100, |n| format!("/k8s/secrets/scanner/{n}")),
        puts(15, 8000, |_| "/k8s/configmaps/ops/state".into()),
        puts(1, 10, |_| "/app/flag".into()),
    ];
    analysis_of(&writes.concat())
}

fn top(by: By) -> SpaceQuery {
    SpaceQuery { by: Some(by), ..SpaceQuery::default() }
}

fn names(rows: &[SpaceRow]) -> String {
    Vec::from_iter(rows.iter().map(|row| row.name.as_str())).join(", ")
}

fn sum(rows: &[SpaceRow]) -> SpaceUsage {
    let mut sum = SpaceUsage::default();
    rows.iter().for_each(|row| sum += row.usage);
    sum
}

#[test]
fn only_the_newest_revision_of_an_existing_key_is_current() {
    let long = "x".repeat(3000);
    let writes =
        [("/a/", Some(1)), ("b", Some(1)), ("b", Some(1)), ("b", None), ("b", Some(9000)), ("c", Some(1)), ("c", None)];
    let mut writes = Vec::from(writes.map(|(key, length)| (key.to_owned(), length)));
    writes.extend([(format!("{long}1"), Some(1)), (format!("{long}2"), Some(1))]);
    let analysis = analysis_of(&writes);

    let database = &analysis.database;
    assert_eq!((database.revision.0, database.usage.keys.0, database.usage.revisions.0), (10, 4, 9));
    assert_eq!(database.usage.history_bytes.0, 3 * 45 + 2 * 37);
    assert_eq!(database.usage.bytes() + database.overhead_bytes.0 + database.free_bytes.0, database.file_bytes.0);
    assert_eq!(names(&analysis.table(&top(By::MostHistory), None).rows), "b, c");
    let in_folder = SpaceQuery { prefix: Key::raw("/a/"), ..SpaceQuery::default() };
    assert_eq!(names(&analysis.table(&in_folder, None).rows), "/a/");
}

#[test]
fn every_grouping_leads_to_the_keys_and_adds_up() {
    let analysis = kubernetes(60);
    for (by, first_rows, levels) in [
        (By::Resource, "reports.wg.io, configmaps, secrets, namespaces, Other", "reports.wg.io scanner"),
        (By::Namespace, "scanner, ops, charts, Cluster-wide and other", "scanner reports.wg.io"),
        (By::Folder, "/k8s/, /app/", "/k8s/ wg.io/ reports/ scanner/"),
    ] {
        let mut table = analysis.table(&top(by), None);
        assert_eq!((names(&table.rows).as_str(), sum(&table.rows)), (first_rows, analysis.database.usage));
        while let SpaceRow { open: Some(open), usage, mostly, .. } = table.rows[0].clone() {
            table = analysis.table(&open, None);
            assert_eq!(sum(&table.rows), usage, "{open:?}");
            assert_eq!(mostly, table.rows[0].open.as_ref().map(|_| table.rows[0].name.clone()));
        }
        assert_eq!(Vec::from_iter(table.levels.into_iter().map(|level| level.name)).join(" "), levels);
        assert_eq!((table.rows.len(), table.rows[25].usage.keys.0), (26, 35));
    }
}

#[test]
fn nested_and_unknown_kubernetes_prefixes_invent_no_resource() {
    for (keys, expected) in [
        (["/r/namespaces/kube-system", "/r/t/namespaces/kube-system"], "namespaces in /r/t/, namespaces in /r/"),
        (["compact_rev_key", "/kubernetes.io/events/a/b"], "/kubernetes.io/, compact_rev_key"),
    ] {
        let analysis = analysis_of(&puts(2, 1, |n| keys[n].to_owned()));
        assert_eq!(names(&analysis.table(&SpaceQuery::default(), None).rows), expected);
    }
}

#[test]
fn culprits_and_growth_name_the_narrowest_part() {
    let (older, newer) = (kubernetes(0), kubernetes(40));
    let culprit = |analysis: &Analysis, measure| {
        let found = analysis.culprit(measure).unwrap();
        format!("{} {} {}", found.prefix, found.resource.unwrap(), found.namespace.unwrap())
    };
    assert_eq!(culprit(&older, Measure::Current), "/k8s/secrets/charts/ secrets charts");
    assert_eq!(culprit(&newer, Measure::History), "/k8s/configmaps/ops/state configmaps ops");
    assert_eq!(culprit(&newer, Measure::Growth(&older)), "/k8s/wg.io/reports/scanner/ reports.wg.io scanner");
    assert_eq!(newer.culprit(Measure::Growth(&newer)), None);

    let used = |analysis: &Analysis| analysis.database.file_bytes.0 - analysis.database.free_bytes.0;
    let quota = used(&newer) + 2 * (used(&newer) - used(&older));
    assert_eq!(newer.growth(&older, Some(600_000), Some(quota)).seconds_until_full, Some(1200.into()));
    assert_eq!(newer.growth(&older, Some(599_999), Some(quota)).seconds_until_full, None);
    assert_eq!(older.growth(&newer, Some(600_000), Some(quota)).seconds_until_full, None);
}

#[test]
fn part_that_the_older_analysis_did_not_keep_has_no_invented_growth() {
    let folders =
        |extra| [puts(300, 1000, |n| format!("/{n:03}/k")), puts(extra, 1000, |n| format!("/new/{n}"))].concat();
    let (older, mut writes) = (analysis_of(&folders(0)), folders(100));
    writes.extend(puts(300, 1, |n| format!("/{n:03}/more{}", "x".repeat(300 - n))));
    let rows = analysis_of(&writes).table(&top(By::Folder), Some(&older)).rows;

    assert!(rows[0].growth_bytes > Some(100_000), "{:?}", rows[0]);
    assert!(rows[1..].iter().all(|row| row.growth_bytes < Some(400)) && rows[1].growth_bytes.is_none());
}

#[test]
fn full_tally_keeps_exact_totals_and_stays_within_its_error() {
    let mut writes = Vec::new();
    for n in 0..6000 {
        writes.extend([(format!("/many/{}/{n}", n % 1500), Some(n % 90)), (format!("/hot/{}", n % 2), Some(20))]);
    }
    writes.insert(3000, ("/many/7/largest".into(), Some(200)));
    let file = database(&writes);
    let [exact, merged] = [usize::MAX / 1000, 200].map(|nodes| analyze_within(&file, nodes, &mut |_, _| true).unwrap());

    assert_eq!((merged.database.usage, exact.database.error_bytes.0), (exact.database.usage, 0));
    assert_eq!(merged.largest_keys[0].path, Key::raw("/many/7/largest"));
    assert_eq!(merged.most_history[..2], exact.most_history[..2]);
    let error = merged.database.error_bytes.0;
    assert!((1..exact.database.usage.bytes() / 20).contains(&error), "{error}");
    for part in &exact.parts {
        let found = merged.find(part.path.as_bytes(), part.is_key).unwrap_or_default().bytes();
        assert!((found..=found + error).contains(&part.usage.bytes()), "{part:?} has {found}");
    }
}

#[test]
fn limited_analysis_has_no_other_name_or_size() {
    let limited = kubernetes(40).limited_to(&[Key::raw("/k8s/secrets/scan")]);
    let rows = limited.table(&SpaceQuery::default(), None).rows;
    assert_eq!((names(&rows).as_str(), rows[0].usage.keys.0), ("secrets, Other", 2));
    assert_eq!(names(&limited.table(&top(By::Namespace), None).rows), "scanner, Cluster-wide and other");
    let mut parts = limited.parts.iter().chain(&limited.largest_keys).chain(&limited.most_history);
    assert!(parts.all(|part| part.usage.keys.0 <= 2 && !part.path.to_string().contains(['w', 'h', 'f'])));

    let nothing = kubernetes(1).limited_to(&[]);
    assert_eq!(nothing, Analysis { database: nothing.database.clone(), ..Analysis::default() });
}

#[test]
fn damaged_file_gives_a_clear_error_and_no_panic() {
    let file = database(&puts(60, 150, |n| format!("/a/{}", n % 7)));
    let (length, mut errors) = (file.metadata().unwrap().len(), 0);
    let error = || analyze(&file, &mut |_, _| true).err();
    for offset in (8192..length).filter(|offset| offset % 4096 < 400) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, offset).unwrap();
        file.write_all_at(&[byte[0] ^ 0x81], offset).unwrap();
        errors += usize::from(error().inspect(|error| assert_eq!(error.kind(), ErrorKind::InvalidData)).is_some());
        file.write_all_at(&byte, offset).unwrap();
    }
    assert!(errors > 500 && error().is_none(), "{errors}");

    assert_eq!(analyze(&file, &mut |_, _| false).unwrap_err().kind(), ErrorKind::Interrupted);
    file.set_len(length - 1).unwrap();
    assert!(error().unwrap().to_string().contains("truncated"));
    file.set_len(0).unwrap();
    assert!(error().unwrap().to_string().contains("not an etcd database"));
}
