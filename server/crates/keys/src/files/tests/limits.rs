//! Tests the import limits with small files that would expand to gigabytes, and with infinite input.

use super::*;
use std::io::Read as _;

const EXPANSION_ERROR: &str = "expand the file beyond the size limit";

#[test]
fn many_yaml_aliases_of_a_large_value_are_refused_before_all_are_expanded() {
    let aliases: String = (0..3000).map(|n| format!("- key: /k{n}\n  value: *v\n")).collect();
    let file = format!("- key: /a\n  value: &v {}\n{aliases}", "x".repeat(1_000_000));
    let mut emitted = 0;
    let error = read(file.as_bytes(), "", AUTO, |_| {
        emitted += 1;
        Ok(())
    });
    assert!(error.unwrap_err().message.contains(EXPANSION_ERROR));
    assert!(emitted < 40, "{emitted} MB were expanded");
}

#[test]
fn yaml_aliases_that_recurse_or_exceed_the_expansion_limits_are_refused() {
    let levels = |count: usize, node: &str| {
        let level = |n: usize| format!("a{n}: &a{n} {}\n", node.replace('*', &format!("*a{}", n - 1)));
        format!("a0: &a0 {{}}\n{}", (1..count).map(level).collect::<String>())
    };
    assert_refused(levels(20, "[*, *, *, *, *, *, *, *, *]"), EXPANSION_ERROR);
    assert_refused(levels(20, "{<<: [*, *, *, *, *, *, *, *, *]}"), EXPANSION_ERROR);
    assert_refused(levels(10_000, "[*]"), "levels deep");
    assert_refused("a: &a [*a]\n", "the alias is recursive");
}

#[test]
fn import_refuses_documents_that_nest_too_deeply_or_flatten_to_oversized_keys() {
    assert_refused(format!("{}1{}", "{\"a\":".repeat(50_000), "}".repeat(50_000)), "levels deep");
    assert_refused(format!("a: {}", "[".repeat(50_000)), "recursion limit");
    assert_refused(format!("{{\"{}\":{{{}\"a\":0}}}}", "k".repeat(4000), "\"a\":0,".repeat(100_000)), EXPANSION_ERROR);
    assert_refused(format!("{{\"{}\":{{\"a\":0}}}}", "k".repeat(5000)), "the key is longer");
}

#[test]
fn a_gzip_bomb_is_refused() {
    let gzip_member = gzip(&vec![b' '; 1 << 20]);
    assert_refused(
        [gzip(b"[{\"key\":\"/a\",\"value\":\"1\"}"), gzip_member.repeat(2000)].concat(),
        "200 times its size",
    );
}

#[test]
fn soak_an_endless_record_is_refused_in_every_format() {
    for format in ImportFormat::ALL {
        let endless = b"\"".chain(io::repeat(b'x'));
        let message = read(endless, "", format.into(), |_| Ok(())).unwrap_err().message;
        assert!(message.contains(" MiB"), "{format:?}: {message}");
    }
}
