//! The check that keeps an undo, an import or a copy from writing objects that would not stay in Kubernetes.

use quorate_domain::keys::Key;
use quorate_domain::operations::acceptance::KUBERNETES_DELETION;
use quorate_domain::operations::format_thousands;
use quorate_domain::operations::plan::Check;
use quorate_keys::kubernetes::guard::{Hazard, Hazards};

const MAX_NAMES: usize = 5;
const BY_NAME_ADVICE: &str =
    "Restore a deleted namespace or CRD by name, on the Backups tab or with namespace=NAME or crd=NAME in undo_changes";

/// The Kubernetes prefixes that can have keys under `prefix`.
pub(crate) fn overlapping(mut roots: Vec<Key>, prefix: &Key) -> Vec<Key> {
    roots.retain(|root| root.is_prefix_of(prefix.as_bytes()) || prefix.is_prefix_of(root.as_bytes()));
    roots
}

pub(crate) fn checks(hazards: &Hazards) -> Vec<Check> {
    let check = |(hazard, names): (&Hazard, &Vec<String>)| {
        let mut message = format!("{}: {}", hazard.label(), names[..names.len().min(MAX_NAMES)].join(", "));
        if names.len() > MAX_NAMES {
            message += &format!(" and {} more", format_thousands((names.len() - MAX_NAMES) as u64));
        }
        let advice = match hazard {
            Hazard::Marked => format!("Use a source from before the deletion began. {BY_NAME_ADVICE}"),
            Hazard::HiddenMark => format!("Undo all changes from that write on, not only deletions. {BY_NAME_ADVICE}"),
            Hazard::Terminating | Hazard::Missing => BY_NAME_ADVICE.to_owned(),
        };
        KUBERNETES_DELETION.failure("", message, &advice)
    };
    hazards.iter().map(check).collect()
}

/// The error of a step. It has only counts, because the log of a key operation names no keys.
pub(crate) fn refusal(hazards: &Hazards) -> String {
    let counts = hazards.iter().map(|(hazard, names)| format!("{}: {}", hazard.label(), names.len()));
    format!(
        "{}. These objects were not written. {BY_NAME_ADVICE}. To write them anyway, roll back and create a new plan \
         with accept={}",
        Vec::from_iter(counts).join(". "),
        KUBERNETES_DELETION.check.name()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_names_the_first_objects_and_the_error_of_a_step_names_none() {
        let hazards = Hazards::from([(Hazard::Marked, Vec::from_iter((1..=7).map(|n| format!("/k8s/{n}"))))]);
        let check = checks(&hazards).remove(0);
        assert!(check.message.ends_with("/k8s/4, /k8s/5 and 2 more"), "{}", check.message);
        assert!(check.advice.contains("namespace=NAME") && check.advice.ends_with("(accept=kubernetes_deletion)"));
        assert!(refusal(&hazards).contains("again: 7.") && !refusal(&hazards).contains("/k8s/"));
    }

    #[test]
    fn plan_names_only_the_kubernetes_prefixes_in_its_range() {
        let count = |prefix| overlapping(vec![Key::raw("/a/"), Key::raw("/b/")], &Key::raw(prefix)).len();
        assert_eq!(["", "/a/pods/", "/c/"].map(count), [2, 1, 0]);
    }
}
