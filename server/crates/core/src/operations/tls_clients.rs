//! The check of the clients before `enable_tls` closes plain HTTP. It belongs to the confirmation and not to the plan,
//! because the clients move while the operation waits.

use crate::error::CoreError;
use crate::operations::Operations;
use crate::permit::{Permit, act};
use quorate_domain::auth::private::Private;
use quorate_domain::operations::acceptance::{ACCEPT, PLAIN_HTTP_CLIENTS};
use quorate_domain::operations::clients::ClientSurvey;
use quorate_domain::operations::{OperationKind, OperationState};
use quorate_domain::{OperationId, Problem, ProblemKind, Rights};
use quorate_store::OperationRow;

#[quorate_macros::boxed_futures]
impl Operations {
    /// Checks which clients have moved to HTTPS. Returns `Conflict` unless the operation waits to close plain HTTP.
    pub async fn tls_clients(
        &self,
        permit: &Permit<act::ControlOperations>,
        id: &OperationId,
    ) -> Result<ClientSurvey, CoreError> {
        self.load_permitted_operation(permit, id).await?;
        let is_not_waiting = || CoreError::conflict(format!("Operation {id} does not wait to close plain HTTP"));
        self.survey_tls_clients(&permit.actor().rights, id).await?.ok_or_else(is_not_waiting)
    }

    /// Refuses a confirmation that would cut off a client, unless `accept` names that check.
    pub(super) async fn check_tls_clients(
        &self,
        rights: &Rights,
        row: &OperationRow,
        accept: Option<&str>,
    ) -> Result<(), CoreError> {
        if let Some(name) = accept {
            if name != PLAIN_HTTP_CLIENTS.check.name() || row.kind != OperationKind::EnableTls.name() {
                let message = format!("Only enable_tls has a check to accept: {}", PLAIN_HTTP_CLIENTS.check.name());
                return Err(Problem::field(ACCEPT, message).into());
            }
            return Ok(());
        }

        let failure = self.survey_tls_clients(rights, &row.id).await?.and_then(|survey| survey.check());
        let Some(check) = failure else { return Ok(()) };
        let problem = Problem { kind: ProblemKind::Conflict, ..Problem::field(ACCEPT, check.message) };
        Err(problem.with_detail(format!("{}.", check.advice)).into())
    }

    async fn survey_tls_clients(&self, rights: &Rights, id: &OperationId) -> Result<Option<ClientSurvey>, CoreError> {
        let summary = self.operation_summary(id).await?;
        let waits = summary.state == OperationState::Waiting && summary.kind == OperationKind::EnableTls.name();
        let Some(cluster) = summary.cluster.as_ref().filter(|_| waits) else { return Ok(None) };

        let planner = self.engine()?.planner();
        let survey = planner.tls_clients(cluster, summary.started_at, self.clock.now()).await?;
        Ok(Some(Private::new(Some(cluster.clone()), survey).shown_to(rights)))
    }
}
