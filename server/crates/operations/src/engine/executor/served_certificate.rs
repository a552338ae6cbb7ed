//! Compares the certificate that a member serves with the file on its host, and tests it with a new connection.

use super::StepExecutor;
use crate::error::{CallError, OperationError};
use crate::plan::effect::{ClusterTarget, LaneLocation, MemberTarget};
use quorate_remote::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(3);

impl StepExecutor {
    pub(super) async fn check_new_client(
        &self,
        cluster: &ClusterTarget,
        member: &MemberTarget,
    ) -> Result<(), CallError> {
        // Only a handshake verifies certificates, so an open connection proves nothing.
        crate::planner::open_clients::close(|open| open == member);
        let client = self.planner.client(cluster, member).await?;

        match client.status(DEADLINE).await {
            // A learner cannot log clients in, but it has accepted the connection.
            Err(error) if !error.is_unsupported_by_learner() => Err(CallError::context(&member.client_url, error)),
            _ => Ok(()),
        }
    }

    /// Whether `member` serves the certificate at `path`; the inner error says why not.
    pub(super) async fn check_served_certificate(
        &self,
        location: &LaneLocation,
        (cluster, member, use_peer_port): (&ClusterTarget, &MemberTarget, bool),
        path: &str,
    ) -> Result<Result<(), String>, OperationError> {
        let url = if use_peer_port { &member.peer_url } else { &member.client_url };
        let served = async {
            let target = MemberTarget { client_url: url.clone(), ..member.clone() };
            self.planner.client(cluster, &target).await?.endpoint().served_certificates(DEADLINE).await
        };
        let served = match served.await {
            Ok(served) => served,
            // Firewalls commonly open the peer port to members only.
            Err(reason) if use_peer_port => {
                self.print(location, format!("not checked, because the console cannot reach {url}: {reason}"));
                return Ok(Ok(()));
            }
            Err(reason) => return Ok(Err(format!("{url}: {reason}"))),
        };
        let (name, host) = self.connect_host(location).await?;
        let file = host.run(Command::new(["cat".to_owned(), path.to_owned()]).root()).await;
        let file = file.map_err(|source| OperationError::Host { host: name, source })?;
        let fingerprint = |pem: &str| quorate_pki::inspect(pem).ok().map(|info| info.fingerprint);
        let same = fingerprint(&served).is_some_and(|served| fingerprint(&file.text()) == Some(served));
        Ok(if same { Ok(()) } else { Err(format!("{url} does not serve the certificate in {path}")) })
    }
}
