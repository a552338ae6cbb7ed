//! POSIX shell quoting for displayed commands and runbooks. The console never runs these strings; it passes arguments
//! separately.

pub use quorate_domain::shell::quote;

/// The command line for a message, with `<script>` in place of a script of several lines.
pub fn summary(argv: &[String]) -> String {
    let word = |word: &String| if word.contains('\n') { "<script>".to_owned() } else { quote(word).to_string() };
    argv.iter().map(word).collect::<Vec<_>>().join(" ")
}

pub fn command_line(argv: &[String]) -> String {
    argv.iter().map(|a| quote(a)).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn quotes_only_empty_text_and_special_characters() {
        assert_eq!(quote("/usr/bin/etcd"), "/usr/bin/etcd");
        assert_eq!(quote(""), "''");
        assert_eq!(quote("it's"), r"'it'\''s'");
        assert_eq!(command_line(&["sh".into(), "$(x)".into()]), "sh '$(x)'");
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn quoted_text_round_trips_through_a_shell(text in "[^\0]{0,40}") {
            let out = std::process::Command::new("sh")
                .args(["-c", &format!("printf %s {}", quote(&text))])
                .output()
                .expect("sh runs");
            prop_assert_eq!(out.stdout, text.as_bytes());
        }
    }
}
