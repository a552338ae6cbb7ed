//! The manual's section for each operation kind and check.
//!
//! A section is the path of a file in `docs/` without `.md`, with an optional heading anchor. A test in the server
//! verifies that every section exists.

use crate::operations::OperationKind;
use crate::operations::plan::CheckKind;

/// The path of the manual's index on the console.
pub const INDEX: &str = "/manual";

/// Returns the path of `section` on the console.
pub fn path(section: &str) -> String {
    format!("{INDEX}/{section}")
}

/// Returns the section that describes an operation kind.
pub fn section_for_operation(kind: OperationKind) -> &'static str {
    kind.manual_section()
}

/// Returns the manual section for the check `name`. A check without its own section gets the section of the operation
/// `kind`, or the hosts section if `kind` is `None`, as it is for host checks.
pub fn section_for_check(name: &str, kind: Option<OperationKind>) -> &'static str {
    let own = CheckKind::parse(name).and_then(CheckKind::manual_section);
    own.unwrap_or_else(|| kind.map_or("hosts", section_for_operation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_link_of_a_check_falls_back_to_the_documentation_of_its_operation() {
        let kind = Some(OperationKind::RotateCa);
        assert_eq!(section_for_check("next_start", kind), "troubleshooting#a-plan-refuses-to-restart-a-member");
        assert_eq!(section_for_check("trust", kind), "tls#rotate-the-ca");
        assert_eq!(section_for_check("trust", None), "hosts");
    }
}
