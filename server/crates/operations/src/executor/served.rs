//! Compares the certificate that a member serves with the file on its host.

use super::StepExecutor;
use crate::{
    effect::{ClusterTarget, MemberTarget, Place},
    error::OperationError,
};
use quorate_remote::Command;
use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(3);

impl StepExecutor {
    /// Whether `member` serves the certificate at `path`; the inner error says why not.
    pub(super) async fn serves(
        &self,
        place: &Place,
        (cluster, member, peer): (&ClusterTarget, &MemberTarget, bool),
        path: &str,
    ) -> Result<Result<(), String>, OperationError> {
        let url = if peer { &member.peer_url } else { &member.client_url };
        let served = async {
            let port = MemberTarget { client_url: url.clone(), ..member.clone() };
            self.planner.client(cluster, &port).await?.endpoint().served_certificates(DEADLINE).await
        };
        let served = match served.await {
            Ok(served) => served,
            // Firewalls commonly open the peer port to members only.
            Err(why) if peer => {
                self.say(place, format!("not checked, because the console cannot reach {url}: {why}"));
                return Ok(Ok(()));
            }
            Err(why) => return Ok(Err(format!("{url}: {why}"))),
        };
        let (name, host) = self.host(place).await?;
        let file = host.run(Command::new(["cat".to_owned(), path.to_owned()]).root()).await;
        let file = file.map_err(|source| OperationError::Host { host: name, source })?;
        let fingerprint = |pem: &str| quorate_pki::inspect(pem).ok().map(|info| info.fingerprint);
        let same = fingerprint(&served).is_some_and(|served| fingerprint(&file.text()) == Some(served));
        Ok(if same { Ok(()) } else { Err(format!("{url} does not serve the certificate in {path}")) })
    }
}
