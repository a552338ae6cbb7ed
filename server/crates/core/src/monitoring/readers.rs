//! Gives findings to readers outside this area, without the key names that their rules hide.

use super::Monitoring;
use quorate_domain::keys::Private;
use quorate_domain::monitoring::findings::{Finding, FindingCode, FindingStatus};
use quorate_domain::{Action, ClusterId, Rights, Scope};

impl Monitoring {
    pub(super) fn shown_to(&self, rights: &Rights) -> impl Fn(&FindingStatus) -> FindingStatus {
        move |status| {
            let mut shown = status.clone();
            shown.finding = self.finding_shown_to(rights, status.cluster.as_ref(), shown.finding);
            if status.cluster.clone().is_none_or(|id| !rights.allows(Action::CheckHosts, &Scope::Cluster(id))) {
                shown.finding.hide_values();
            }
            shown
        }
    }

    pub(super) fn finding_shown_to(&self, rights: &Rights, cluster: Option<&ClusterId>, finding: Finding) -> Finding {
        let mut finding = Private::new(cluster.cloned(), finding).shown_to(rights);
        // This finding quotes the error of a step.
        if finding.code == FindingCode::OperationPaused {
            let details = finding.details.iter_mut().map(|detail| &mut detail.text);
            let texts = details.chain([&mut finding.problem, &mut finding.evidence]);
            self.clusters.hidden_patroni_names(rights).hide_all(texts);
        }
        finding
    }
}
