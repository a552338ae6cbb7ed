//! Prometheus' text form, version 0.0.4. Invariant: what a label's value holds cannot leave its quotes.

use std::fmt::Write;

/// Lines of gauges.
#[derive(Default)]
pub(super) struct Text(String);

impl Text {
    /// Begins the lines of a name; they follow without others in between.
    pub fn family(&mut self, name: &str, help: &str) {
        // Writing to a string never fails.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} gauge");
    }

    /// One value.
    pub fn line(&mut self, name: &str, labels: &[(&str, &str)], value: f64) {
        self.0.push_str(name);
        for (at, (label, text)) in labels.iter().enumerate() {
            let _ = write!(self.0, "{}{label}=\"{}\"", if at == 0 { '{' } else { ',' }, escaped(text));
        }
        let end = if labels.is_empty() { "" } else { "}" };
        let _ = writeln!(self.0, "{end} {value}");
    }

    /// A name with one value.
    pub fn one(&mut self, name: &str, help: &str, value: f64) {
        self.family(name, help);
        self.line(name, &[], value);
    }

    /// All of it.
    pub fn finish(self) -> String {
        self.0
    }
}

fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_stays_within_its_quotes() {
        let mut text = Text::default();
        text.one("a", "Help.", 1.5);
        text.line("b", &[("x", "a\"} 1\n\\"), ("y", "")], 20_000_000_000.0);
        assert_eq!(
            text.finish(),
            "# HELP a Help.\n# TYPE a gauge\na 1.5\nb{x=\"a\\\"} 1\\n\\\\\",y=\"\"} 20000000000\n"
        );
    }
}
