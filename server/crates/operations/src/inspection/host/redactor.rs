//! Builds facts. All values pass through here, so that no secret reaches a profile.

use quorate_domain::redaction::{HIDDEN, redact_message, redact_setting};
use quorate_rules::monitoring::changes::{Fact, FactKind, Fingerprint};

pub(super) type Facts = Vec<(String, Fact)>;

#[derive(Clone, Copy)]
pub(crate) struct Redactor<'a>(pub Fingerprint<'a>);

impl Redactor<'_> {
    pub fn partial(self, name: impl Into<String>, visible: &str, value: &str, file: &str) -> (String, Fact) {
        (name.into(), Fact::new(visible, value, file, self.0))
    }

    /// For the output of a system tool.
    pub fn text(self, name: impl Into<String>, value: &str, file: &str) -> (String, Fact) {
        self.partial(name, &redact_message(value), value, file)
    }

    /// For a setting or a variable.
    pub fn setting(self, name: &str, value: &str, file: &str) -> (String, Fact) {
        self.partial(name, &redact_setting(name, value), value, file)
    }

    pub fn hidden(self, name: impl Into<String>, value: &str, file: &str) -> (String, Fact) {
        self.partial(name, HIDDEN, value, file)
    }
}

pub(crate) fn of_kind(kind: FactKind, (name, fact): (String, Fact)) -> (String, Fact) {
    (name, Fact { kind, ..fact })
}

pub(super) fn optional((name, fact): (String, Fact)) -> (String, Fact) {
    (name, Fact { is_optional: true, ..fact })
}

pub(super) fn squeezed(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
}
