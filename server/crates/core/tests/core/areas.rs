//! The areas of `core` depend on each other in one direction only, and never on `Console`.

use std::fs;
use std::path::Path;

/// Each area may use the areas before it. Modules that are not listed are shared, and may use no area.
const AREA_ORDER: [&str; 12] = [
    "audit",
    "auth",
    "hosts",
    "clusters",
    "history",
    "pki",
    "backups",
    "keys",
    "operations",
    "monitoring",
    "notifications",
    "console",
];

/// The top-level modules that `source` names through `crate::`, outside its tests.
fn dependencies(source: &str) -> Vec<&str> {
    let source = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut names = Vec::new();
    for path in source.split("crate::").skip(1) {
        let (mut depth, mut starts) = (0, vec![0]);
        for (offset, c) in path.char_indices().take_while(|_| path.starts_with('{')) {
            depth += i32::from(c == '{') - i32::from(c == '}');
            match (depth, c) {
                (0, _) => break,
                (1, '{' | ',') => starts.push(offset + 1),
                _ => {}
            }
        }
        let name = |start: usize| path[start..].trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next();
        names.extend(starts.into_iter().filter_map(name));
    }
    names
}

fn check_dependencies(path: &Path, module: &str, violations: &mut Vec<String>) {
    if path.is_dir() {
        fs::read_dir(path)
            .expect("a directory")
            .for_each(|entry| check_dependencies(&entry.expect("an entry").path(), module, violations));
    } else if !path.ends_with("tests.rs") {
        let rank = |name: &str| AREA_ORDER.iter().position(|area| area.eq_ignore_ascii_case(name));
        let source = fs::read_to_string(path).expect("a source file");
        let upward = dependencies(&source).into_iter().filter(|name| rank(name) > rank(module));
        violations.extend(upward.map(|name| format!("{} uses {name}", path.display())));
    }
}

#[test]
fn service_modules_follow_the_dependency_order() {
    assert_eq!(dependencies("use crate::{a::{b, c}, d}; crate::e::f();"), ["", "a", "d", "e"]);
    let mut violations = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src")).unwrap() {
        let path = entry.unwrap().path();
        let module = path.file_stem().unwrap().to_str().unwrap();
        if !["lib", "testing"].contains(&module) {
            check_dependencies(&path, module, &mut violations);
        }
    }
    assert_eq!(violations, Vec::<String>::new());
}
