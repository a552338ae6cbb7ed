//! The secret access key and its session token. A token is valid only with the key that it was issued for, so both are
//! replaced together and stored as one secret, separated by a line break.

use super::NewVaultSecrets;
use quorate_domain::Problem;
use quorate_domain::backups::snapshots::VaultLocation;
use secrecy::{ExposeSecret, SecretString};

impl NewVaultSecrets {
    /// Validates the secrets for `location`, and appends the session token to `secret_access_key`, which is the stored
    /// format. `old` is the location that the stored key belongs to.
    pub(super) fn into_stored_form(
        mut self,
        location: &VaultLocation,
        old: Option<&VaultLocation>,
    ) -> Result<Self, Problem> {
        let token = self.session_token.take();
        let (key, token) = (secret_text(self.secret_access_key.as_ref()), secret_text(token.as_ref()));
        if key.contains('\n') {
            return Err(Problem::field("secret_access_key", "The secret access key contains a line break"));
        }
        if key.is_empty() && !token.is_empty() {
            return Err(Problem::field("session_token", "Enter the secret access key that belongs to this token too"));
        }
        if location.uses_aws_chain() && !key.is_empty() {
            let advice = "Leave the secret access key empty to use the AWS credential chain";
            return Err(Problem::field("secret_access_key", advice));
        }
        if location.uses_aws_chain() || matches!(location, VaultLocation::Local { .. }) {
            // An empty secret deletes the stored one.
            self.secret_access_key = Some("".into());
        } else if key.is_empty() && old.is_some_and(|old| !old.has_same_endpoint(location)) {
            let advice = "Enter the secret access key. A stored key is not used for a new endpoint";
            return Err(Problem::field("secret_access_key", advice));
        } else if !token.is_empty() {
            self.secret_access_key = Some(format!("{key}\n{token}").into());
        }
        Ok(self)
    }
}

fn secret_text(secret: Option<&SecretString>) -> &str {
    secret.map_or("", |secret| secret.expose_secret().trim())
}

pub(super) fn split(stored: Option<&SecretString>) -> (Option<SecretString>, Option<SecretString>) {
    let mut parts = stored.into_iter().flat_map(|stored| stored.expose_secret().lines()).map(SecretString::from);
    (parts.next(), parts.next())
}
