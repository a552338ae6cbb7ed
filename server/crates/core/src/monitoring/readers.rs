//! Gives findings to readers outside this area, without the key names that their rules hide.

use quorate_domain::auth::private::Private;
use quorate_domain::monitoring::findings::{Finding, FindingCode, FindingStatus};
use quorate_domain::{Action, ClusterId, Rights, Scope};

pub(super) fn shown_to(rights: &Rights) -> impl Fn(&FindingStatus) -> FindingStatus {
    move |status| {
        let mut shown = status.clone();
        shown.finding = finding_shown_to(rights, status.cluster.as_ref(), shown.finding);
        if status.cluster.clone().is_none_or(|id| !rights.allows(Action::CheckHosts, &Scope::Cluster(id))) {
            shown.finding.hide_values();
        }
        shown
    }
}

pub(super) fn finding_shown_to(rights: &Rights, cluster: Option<&ClusterId>, finding: Finding) -> Finding {
    let mut finding = Private::new(cluster.cloned(), finding).shown_to(rights);
    // This finding quotes the error of a step, which can name a key of any cluster on the host.
    if finding.code == FindingCode::OperationPaused && rights.has_key_rules() {
        finding.rewrite("An operation is paused or waits for a confirmation. Open it for details.");
    }
    finding
}
