//! Error messages for failed single sign-on. Text from the provider is truncated and sanitized, and no token, code or
//! secret is included.

use super::super::http::RequestError;
use openidconnect::core::CoreErrorResponseType;
use openidconnect::{ClaimsVerificationError, DiscoveryError, RequestTokenError, StandardErrorResponse, UserInfoError};
use quorate_domain::{Problem, ProblemKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OidcError {
    /// The settings field that the error refers to.
    field: &'static str,
    kind: ProblemKind,
    title: String,
    detail: String,
}

const SETTINGS_ADVICE: &str = "Ask an admin to correct the single sign-on settings.";

impl OidcError {
    fn new(field: &'static str, kind: ProblemKind, title: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { field, kind, title: title.into(), detail: detail.into() }
    }

    pub(in super::super) fn unreachable(reason: &str) -> Self {
        let title = format!("Cannot reach the provider: {}", sanitize(reason));
        Self::new("issuer", ProblemKind::Unreachable, title, "Try again later. Admins can log in with a password.")
    }

    pub(super) fn invalid_provider(reason: &str) -> Self {
        let title = format!("The provider is not a valid OpenID Connect provider: {}", sanitize(reason));
        Self::new("issuer", ProblemKind::Unreachable, title, SETTINGS_ADVICE)
    }

    pub(super) fn client_rejected() -> Self {
        let title = "The provider rejected the client ID or client secret";
        Self::new("client_secret", ProblemKind::Unreachable, title, SETTINGS_ADVICE)
    }

    pub(super) fn verification_failed(reason: &str) -> Self {
        let title = format!("Cannot verify the provider's response: {}", sanitize(reason));
        Self::new("issuer", ProblemKind::Forbidden, title, "Log in again. If the error persists, contact an admin.")
    }

    pub(super) fn discovery(error: &DiscoveryError<RequestError>) -> Self {
        match error {
            DiscoveryError::Request(error) => Self::unreachable(&error.to_string()),
            DiscoveryError::Response(status, ..) if status.is_redirection() => Self::invalid_provider(
                "the discovery request was redirected; enter the issuer exactly as the provider publishes it",
            ),
            DiscoveryError::Response(status, ..) if !status.is_success() => Self::invalid_provider(&format!(
                "the request for the discovery document or signing keys returned HTTP {}",
                status.as_u16()
            )),
            DiscoveryError::Response(..) => Self::invalid_provider("the response is not JSON"),
            DiscoveryError::Parse(error) => {
                Self::invalid_provider(&format!("cannot parse the discovery document at {}", error.path()))
            }
            DiscoveryError::Validation(_) => Self::invalid_provider(
                "issuer mismatch; enter the issuer exactly as the provider publishes it, including any \
                 trailing slash",
            ),
            _ => Self::invalid_provider("cannot parse the discovery document"),
        }
    }

    pub(super) fn exchange(
        error: &RequestTokenError<RequestError, StandardErrorResponse<CoreErrorResponseType>>,
    ) -> Self {
        match error {
            RequestTokenError::Request(error) => Self::unreachable(&error.to_string()),
            RequestTokenError::ServerResponse(response) => match response.error() {
                CoreErrorResponseType::InvalidClient | CoreErrorResponseType::UnauthorizedClient => {
                    Self::client_rejected()
                }
                CoreErrorResponseType::InvalidGrant => {
                    Self::verification_failed("the authorization code is invalid or has expired")
                }
                other => Self::invalid_provider(&format!("the token endpoint returned {}", other.as_ref())),
            },
            RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
                Self::invalid_provider("cannot parse the token response")
            }
        }
    }

    pub(super) fn claims(error: &ClaimsVerificationError) -> Self {
        use ClaimsVerificationError as E;
        Self::verification_failed(match error {
            E::Expired(_) => {
                "the ID token has expired or has an invalid issue time; check the clocks of the provider and the \
             console"
            }
            E::InvalidAudience(_) => "the ID token is for a different audience (aud)",
            E::InvalidIssuer(_) => "the ID token is from a different issuer (iss)",
            E::InvalidNonce(_) => "the ID token belongs to a different login (nonce)",
            E::InvalidAuthTime(reason) => reason.as_str(),
            E::SignatureVerification(_) => "the ID token's signature does not match any of the provider's keys",
            _ => "cannot parse the ID token",
        })
    }

    pub(super) fn user_info(error: &UserInfoError<RequestError>) -> Self {
        match error {
            UserInfoError::Request(error) => Self::unreachable(&error.to_string()),
            UserInfoError::ClaimsVerification(_) => {
                Self::verification_failed("the user info belongs to a different subject")
            }
            UserInfoError::Response(status, ..) => {
                Self::invalid_provider(&format!("the user info endpoint returned HTTP {}", status.as_u16()))
            }
            _ => Self::invalid_provider("cannot parse the user info response"),
        }
    }

    /// Converts the error for the user who is logging in.
    pub(in super::super) fn into_problem(self) -> Problem {
        Problem::new(self.kind, self.title).with_detail(self.detail)
    }

    /// Converts the error for the admin who is testing the settings.
    pub(in super::super) fn into_field_problem(self) -> Problem {
        Problem::field(self.field, self.title)
    }
}

/// Truncates text from the provider and removes control characters.
pub(in super::super) fn sanitize(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}
