//! Checks that the modules of a crate, or of one of its folders, import each other in one direction only.

use std::fs;
use std::path::Path;

/// The files and directories that only tests use.
const TEST_CODE: [&str; 5] = ["tests", "testing", "sample", "suite", "soak"];

/// Each module may use those before it in `order`. A module that is not listed may use none of them.
pub fn upward_imports(source: &Path, order: &[&str]) -> Vec<String> {
    let paths = fs::read_dir(source).expect("a directory").map(|entry| entry.expect("an entry").path());
    let root = if stem(source) == "src" { "crate::".to_owned() } else { format!("crate::{}::", stem(source)) };
    paths.filter(|path| stem(path) != "lib").flat_map(|path| violations(&path, &root, stem(&path), order)).collect()
}

fn stem(path: &Path) -> &str {
    path.file_stem().and_then(|stem| stem.to_str()).expect("a name")
}

fn violations(path: &Path, root: &str, module: &str, order: &[&str]) -> Vec<String> {
    if TEST_CODE.contains(&stem(path)) {
        return Vec::new();
    }
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flat_map(|entry| violations(&entry.expect("an entry").path(), root, module, order)).collect();
    }

    let rank = |name: &str| order.iter().position(|other| other.eq_ignore_ascii_case(name));
    let source = fs::read_to_string(path).expect("a source file");
    let code = Vec::from_iter(source.lines().filter(|line| !line.trim_start().starts_with("//"))).join("\n");
    let upward = dependencies(&code, root).into_iter().filter(|name| rank(name) > rank(module));
    upward.map(|name| format!("{} uses {name}", path.display())).collect()
}

/// The modules that `source` names directly below `root`, outside its tests.
fn dependencies<'a>(source: &'a str, root: &str) -> Vec<&'a str> {
    let source = source.split("mod tests {").next().unwrap_or_default();
    let mut names = Vec::new();
    for path in source.split(root).skip(1) {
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

#[test]
fn grouped_imports_and_paths_are_dependencies() {
    assert_eq!(dependencies("use crate::{a::{b, c}, d}; crate::e::f();", "crate::"), ["", "a", "d", "e"]);
}
