//! Single sign-on settings. The client secret is write-only.

use super::wire::calls;
use crate::session::SecretInput;
use quorate_domain::auth::oidc;
use quorate_domain::edits::EditVersion;

calls! {
    admin fn single_sign_on() -> oidc::Oidc;

    /// Updates the settings. A `client_secret` of `None` keeps the stored secret, and an empty one deletes it.
    admin fn set_single_sign_on(
        settings: oidc::OidcSettings,
        client_secret: Option<SecretInput>,
        version: EditVersion,
    ) -> ();

    /// Tests the settings against the identity provider without saving them.
    admin fn test_single_sign_on(
        settings: oidc::OidcSettings,
        client_secret: Option<SecretInput>,
    ) -> oidc::OidcTestResult;
}
