//! Line-based three-way merge with the diff3 algorithm (Khanna, Kunal, Pierce, 2007), as implemented by `diffy`. A line
//! that only one side changed is taken from that side. If both changed it, both versions appear between conflict
//! markers.

use diffy::{ConflictStyle, IncompleteHunkStyle, MergeOptions};

/// The line limit per side. Finding a minimal diff takes quadratic time in the worst case, and a user is waiting.
const MAX_LINES: usize = 10_000;

/// Returns the merged text and the number of conflicts. Conflicts are delimited by `<<<<<<< mine`, `=======` and
/// `>>>>>>> theirs`. A text of more than 10,000 lines becomes one conflict, unless only one side changed.
pub fn merge(base: &str, mine: &str, theirs: &str) -> (String, usize) {
    if mine == theirs || theirs == base {
        return (mine.to_owned(), 0);
    }
    if mine == base {
        return (theirs.to_owned(), 0);
    }
    if [base, mine, theirs].iter().any(|text| text.lines().nth(MAX_LINES).is_some()) {
        let missing_newline = |text: &str| if text.is_empty() || text.ends_with('\n') { "" } else { "\n" };
        let (after_mine, after_theirs) = (missing_newline(mine), missing_newline(theirs));
        return (format!("<<<<<<< mine\n{mine}{after_mine}=======\n{theirs}{after_theirs}>>>>>>> theirs\n"), 1);
    }
    // Use markers that are longer than any similar line in the texts, and shorten them afterwards.
    let length = 8 + [base, mine, theirs].iter().map(|text| longest_marker_run(text)).max().unwrap_or(0);
    let merged = MergeOptions::new()
        .set_conflict_style(ConflictStyle::Merge)
        .set_incomplete_hunk_style(IncompleteHunkStyle::Git)
        .set_conflict_marker_length(length)
        .merge(base, mine, theirs);
    match merged {
        Ok(text) => (text, 0),
        Err(text) => shorten_markers(&text, length),
    }
}

fn shorten_markers(text: &str, length: usize) -> (String, usize) {
    let [begin, separator, end] = ['<', '=', '>'].map(|c| std::iter::repeat_n(c, length).collect::<String>());
    let mut conflicts = 0;
    let short_marker = |line: &str| -> Option<&'static str> {
        if line.starts_with(&begin) {
            Some("<<<<<<< mine\n")
        } else if line.starts_with(&separator) {
            Some("=======\n")
        } else {
            line.starts_with(&end).then_some(">>>>>>> theirs\n")
        }
    };
    let mut merged = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        conflicts += usize::from(line.starts_with(&begin));
        merged.push_str(short_marker(line).unwrap_or(line));
    }
    (merged, conflicts)
}

fn longest_marker_run(text: &str) -> usize {
    let (mut longest, mut run, mut last) = (0, 0, 0);
    for byte in text.bytes() {
        run = if byte == last { run + 1 } else { 1 };
        last = byte;
        if matches!(byte, b'<' | b'=' | b'>') {
            longest = longest.max(run);
        }
    }
    longest
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn changes_in_different_lines_are_both_kept() {
        let merged = merge("a\nb\nc\nd\ne\n", "A\nb\nc\nd\ne\n", "a\nb\nc\nd\nE\n");
        assert_eq!(merged, ("A\nb\nc\nd\nE\n".into(), 0));
    }

    #[test]
    fn changes_to_the_same_line_conflict() {
        let merged = merge("x: 1\n", "x: 2\n", "x: 3\n");
        assert_eq!(merged, ("<<<<<<< mine\nx: 2\n=======\nx: 3\n>>>>>>> theirs\n".into(), 1));
    }

    #[test]
    fn conflict_markers_start_on_a_new_line_even_if_the_input_has_no_trailing_newline() {
        let merged = merge("1", "2", "3");
        assert_eq!(merged, ("<<<<<<< mine\n2\n=======\n3\n>>>>>>> theirs\n".into(), 1));
    }

    #[test]
    fn lines_that_look_like_markers_are_not_conflicts() {
        let text = "<<<<<<< ours\n=======\n>>>>>>> theirs\n";
        let (merged, conflicts) = merge("1\n", &format!("2\n{text}"), "3\n");
        assert_eq!(conflicts, 1);
        assert!(merged.contains(text), "{merged}");
    }

    #[test]
    fn texts_above_the_line_limit_merge_as_a_single_conflict() {
        let long = "x\n".repeat(MAX_LINES + 1);
        let (merged, conflicts) = merge(&long, &format!("a\n{long}"), &format!("b\n{long}"));
        assert_eq!(conflicts, 1);
        assert!(merged.starts_with("<<<<<<< mine\na\n") && merged.contains("=======\nb\n"));
    }

    proptest! {
        #[test]
        fn merge_returns_the_changed_side_if_the_other_side_is_unchanged(base in "([ab<=>]{0,9}\n?){0,6}", other in "([ab<=>]{0,9}\n?){0,6}") {
            prop_assert_eq!(merge(&base, &other, &base), (other.clone(), 0));
            prop_assert_eq!(merge(&base, &base, &other), (other, 0));
        }

        #[test]
        fn merge_keeps_new_lines_from_both_sides(base in "([a-c]\n){0,8}", mine in "([a-d]\n){0,8}", theirs in "([a-e]\n){0,8}") {
            let (merged, _) = merge(&base, &mine, &theirs);
            for line in mine.lines().filter(|line| *line == "d").chain(theirs.lines().filter(|line| *line == "e")) {
                prop_assert!(merged.lines().any(|merged_line| merged_line == line));
            }
        }
    }
}
