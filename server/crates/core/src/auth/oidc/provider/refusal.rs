//! Error messages for failed single sign-on. Text from the provider is truncated and sanitized, and no token, code or
//! secret is included.

use super::super::http::NoAnswer;
use openidconnect::{
    ClaimsVerificationError, DiscoveryError, RequestTokenError, StandardErrorResponse, UserInfoError,
    core::CoreErrorResponseType,
};
use quorate_domain::{Problem, ProblemKind};

/// Why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    /// The field of the settings that it is about.
    field: &'static str,
    kind: ProblemKind,
    title: String,
    detail: String,
}

/// What is usually to be done.
const SETTINGS: &str = "An admin has to correct the settings of single sign-on.";

impl Refusal {
    fn new(field: &'static str, kind: ProblemKind, title: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { field, kind, title: title.into(), detail: detail.into() }
    }

    /// Nobody answers.
    pub(in super::super) fn unreachable(why: &str) -> Self {
        let title = format!("The provider cannot be reached: {}", short(why));
        Self::new(
            "issuer",
            ProblemKind::Unreachable,
            title,
            "Try again in a while; an admin can log in with a password.",
        )
    }

    /// Something answers that is no provider, or a broken one.
    pub(super) fn nonsense(why: &str) -> Self {
        let title = format!("The provider does not answer as one of OpenID Connect: {}", short(why));
        Self::new("issuer", ProblemKind::Unreachable, title, SETTINGS)
    }

    /// It does not take this console.
    pub(super) fn client() -> Self {
        let title = "The provider does not take this console: its client id or client secret is not right";
        Self::new("client_secret", ProblemKind::Unreachable, title, SETTINGS)
    }

    /// What it vouches for does not hold.
    pub(super) fn token(why: &str) -> Self {
        let title = format!("What the provider vouches for is not valid: {}", short(why));
        Self::new("issuer", ProblemKind::Forbidden, title, "Log in again; if it stays so, tell an admin.")
    }

    pub(super) fn discovery(error: &DiscoveryError<NoAnswer>) -> Self {
        match error {
            DiscoveryError::Request(error) => Self::unreachable(&error.to_string()),
            DiscoveryError::Response(status, ..) if status.is_redirection() => {
                Self::nonsense("it sends elsewhere; write the issuer as it names itself")
            }
            DiscoveryError::Response(status, ..) if !status.is_success() => {
                Self::nonsense(&format!("asked for its configuration or its keys it answers {}", status.as_u16()))
            }
            DiscoveryError::Response(..) => Self::nonsense("its answer is no JSON"),
            DiscoveryError::Parse(error) => {
                Self::nonsense(&format!("its configuration cannot be read at {}", error.path()))
            }
            DiscoveryError::Validation(_) => {
                Self::nonsense("it names itself otherwise; write the issuer exactly as there, to the last slash")
            }
            _ => Self::nonsense("its configuration cannot be read"),
        }
    }

    pub(super) fn exchange(error: &RequestTokenError<NoAnswer, StandardErrorResponse<CoreErrorResponseType>>) -> Self {
        match error {
            RequestTokenError::Request(error) => Self::unreachable(&error.to_string()),
            RequestTokenError::ServerResponse(answer) => match answer.error() {
                CoreErrorResponseType::InvalidClient | CoreErrorResponseType::UnauthorizedClient => Self::client(),
                CoreErrorResponseType::InvalidGrant => Self::token("it does not know this login (any more)"),
                other => Self::nonsense(&format!("for the code it answers {}", other.as_ref())),
            },
            RequestTokenError::Parse(..) | RequestTokenError::Other(_) => {
                Self::nonsense("what it gives for the code cannot be read")
            }
        }
    }

    pub(super) fn claims(error: &ClaimsVerificationError) -> Self {
        use ClaimsVerificationError as E;
        Self::token(match error {
            E::Expired(_) => "its times are wrong; compare the clocks of the provider and of this console",
            E::InvalidAudience(_) => "it is meant for another client (aud)",
            E::InvalidIssuer(_) => "it is another one's (iss)",
            E::InvalidNonce(_) => "it belongs to another login (nonce)",
            E::InvalidAuthTime(why) => why.as_str(),
            E::SignatureVerification(_) => "its signature is not by a key of the provider",
            _ => "it cannot be read",
        })
    }

    pub(super) fn user_info(error: &UserInfoError<NoAnswer>) -> Self {
        match error {
            UserInfoError::Request(error) => Self::unreachable(&error.to_string()),
            UserInfoError::ClaimsVerification(_) => Self::token("its user info is about somebody else"),
            UserInfoError::Response(status, ..) => {
                Self::nonsense(&format!("for user info it answers {}", status.as_u16()))
            }
            _ => Self::nonsense("its user info cannot be read"),
        }
    }

    /// For whoever logs in.
    pub(in super::super) fn general(self) -> Problem {
        Problem::new(self.kind, self.title).with_detail(self.detail)
    }

    /// For whoever tries settings out.
    pub(in super::super) fn at_field(self) -> Problem {
        Problem::field(self.field, self.title)
    }
}

/// Words of others, as far as they are shown: one line, bounded.
pub(in super::super) fn short(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}
