//! Finds the characters that differ between a removed line and the line that replaces it.

use quorate_domain::diff::{DiffChange, DiffLine};
use similar::{Algorithm, DiffTag, capture_diff_slices};

/// A comparison takes quadratic time, so a longer difference is marked as a whole.
const MAX_WORDS: usize = 500;

/// The parts of a line, each with whether it has changed.
pub(super) type Parts = Vec<(bool, String)>;

/// Pairs the lines of each removal with those of the addition that follows it.
pub(super) fn split_lines(lines: &[DiffLine]) -> Vec<Parts> {
    let mut parts: Vec<Parts> = lines.iter().map(|line| vec![(false, line.text.clone())]).collect();
    let (mut start, mut removed) = (0, 0..0);
    for run in lines.chunk_by(|a, b| a.change == b.change) {
        let indexes = start..start + run.len();
        if run[0].change == DiffChange::Added {
            for (old, new) in removed.zip(indexes.clone()) {
                [parts[old], parts[new]] = split_pair(&lines[old].text, &lines[new].text);
            }
        }
        start = indexes.end;
        removed = if run[0].change == DiffChange::Removed { indexes } else { 0..0 };
    }
    parts
}

/// Compares both ends by characters, and the middle by words, so that letters do not match by chance.
fn split_pair(old: &str, new: &str) -> [Parts; 2] {
    let [old, new] = [old, new].map(|line| line.chars().collect::<Vec<_>>());
    let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
    let [old_words, new_words] = [&old, &new].map(|line| {
        line[head..line.len() - tail].chunk_by(|a, b| a.is_alphanumeric() && b.is_alphanumeric()).collect::<Vec<_>>()
    });

    let ranges = match old_words.len().max(new_words.len()) > MAX_WORDS {
        true => vec![(DiffTag::Replace, 0..old_words.len(), 0..new_words.len())],
        false => {
            capture_diff_slices(Algorithm::Myers, &old_words, &new_words).iter().map(|op| op.as_tag_tuple()).collect()
        }
    };

    let unchanged = |text: &[char]| (false, String::from_iter(text));
    let mut parts = [vec![unchanged(&old[..head])], vec![unchanged(&old[..head])]];
    for (tag, old_range, new_range) in ranges {
        parts[0].push((tag != DiffTag::Equal, String::from_iter(old_words[old_range].concat())));
        parts[1].push((tag != DiffTag::Equal, String::from_iter(new_words[new_range].concat())));
    }
    parts.map(|line| {
        line.into_iter().chain([unchanged(&old[old.len() - tail..])]).filter(|(_, text)| !text.is_empty()).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first character of each line is its sign. Changes are returned in brackets.
    fn marked(lines: &[&str]) -> Vec<String> {
        let line = |line: &&str| {
            let (sign, text) = line.split_at(1);
            let change = match sign {
                "-" => DiffChange::Removed,
                "+" => DiffChange::Added,
                _ => DiffChange::Same,
            };
            DiffLine { change, text: text.into() }
        };
        let part = |(is_changed, text): (bool, String)| if is_changed { format!("[{text}]") } else { text };
        split_lines(&Vec::from_iter(lines.iter().map(line)))
            .into_iter()
            .map(|parts| parts.into_iter().map(part).collect())
            .collect()
    }

    #[test]
    fn each_change_in_a_line_is_marked() {
        assert_eq!(
            marked(&["-ttl=3000, größe=1, mode=fast", "+ttl=3500, größe=1, mode=slow"]),
            ["ttl=3[000], größe=1, mode=[fast]", "ttl=3[500], größe=1, mode=[slow]"]
        );
        assert_eq!(marked(&["-aa", "+aaa"]), ["aa", "aa[a]"]);
    }

    #[test]
    fn only_a_line_that_replaces_another_has_marks() {
        assert_eq!(marked(&["-a1", "-b1", "+a2", " c", "+b2"]), ["a[1]", "b1", "a[2]", "c", "b2"]);
    }

    #[test]
    fn a_long_difference_is_one_mark() {
        let (old, new) = ("a,".repeat(MAX_WORDS), "b,".repeat(MAX_WORDS));
        assert_eq!(marked(&[&format!("-{old}"), &format!("+{new}")])[0].matches('[').count(), 1);
    }
}
