//! Requests to the provider. An ID token is used only after its signature (by a key from the provider's key set),
//! issuer, audience, nonce and times are verified.

mod claims;
mod refusal;

pub(super) use claims::VerifiedIdentity;
pub(super) use refusal::OidcError;

use super::http::{ProviderHttpClient, RequestError};
use openidconnect::core::{
    CoreAuthDisplay, CoreAuthPrompt, CoreClaimName, CoreClaimType, CoreClientAuthMethod, CoreErrorResponseType,
    CoreGenderClaim, CoreGrantType, CoreJsonWebKey, CoreJweContentEncryptionAlgorithm, CoreJweKeyManagementAlgorithm,
    CoreJwsSigningAlgorithm, CoreResponseMode, CoreResponseType, CoreRevocableToken, CoreRevocationErrorResponse,
    CoreSubjectIdentifierType, CoreTokenIntrospectionResponse, CoreTokenType,
};
use openidconnect::{
    AuthType, AuthenticationFlow, AuthorizationCode, Client, ClientId, ClientSecret, CsrfToken, EmptyExtraTokenFields,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, IdTokenFields, IssuerUrl, Nonce, OAuth2TokenResponse,
    PkceCodeChallenge, PkceCodeVerifier, ProviderMetadata, RedirectUrl, RequestTokenError, Scope,
    StandardErrorResponse, StandardTokenResponse, SubjectIdentifier, TokenResponse, UserInfoClaims,
};
use quorate_domain::Timestamp;
use quorate_domain::auth::oidc::{OidcSettings, OidcTestResult};
use quorate_domain::plural::pluralize;
use secrecy::{ExposeSecret, SecretString};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The allowed clock skew between the provider and the console.
pub(super) const MAX_CLOCK_SKEW_MILLIS: i64 = 60_000;

/// The accepted signing algorithms. HMAC is excluded, because anyone with the client secret could forge a token.
const ACCEPTED_SIGNING_ALGORITHMS: [CoreJwsSigningAlgorithm; 9] = [
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha256,
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha384,
    CoreJwsSigningAlgorithm::RsaSsaPkcs1V15Sha512,
    CoreJwsSigningAlgorithm::RsaSsaPssSha256,
    CoreJwsSigningAlgorithm::RsaSsaPssSha384,
    CoreJwsSigningAlgorithm::RsaSsaPssSha512,
    CoreJwsSigningAlgorithm::EcdsaP256Sha256,
    CoreJwsSigningAlgorithm::EcdsaP384Sha384,
    CoreJwsSigningAlgorithm::EdDsa,
];

#[derive(Clone, Debug, Serialize, Deserialize)]
struct ExtraMetadata {
    /// The supported PKCE methods (RFC 8414).
    code_challenge_methods_supported: Option<Vec<String>>,
    /// Whether authorization responses include the issuer (RFC 9207).
    authorization_response_iss_parameter_supported: Option<bool>,
}

impl openidconnect::AdditionalProviderMetadata for ExtraMetadata {}

type OidcMetadata = ProviderMetadata<
    ExtraMetadata,
    CoreAuthDisplay,
    CoreClientAuthMethod,
    CoreClaimName,
    CoreClaimType,
    CoreGrantType,
    CoreJweContentEncryptionAlgorithm,
    CoreJweKeyManagementAlgorithm,
    CoreJsonWebKey,
    CoreResponseMode,
    CoreResponseType,
    CoreSubjectIdentifierType,
>;

type OidcTokenResponse = StandardTokenResponse<
    IdTokenFields<
        claims::ExtraClaims,
        EmptyExtraTokenFields,
        CoreGenderClaim,
        CoreJweContentEncryptionAlgorithm,
        CoreJwsSigningAlgorithm,
    >,
    CoreTokenType,
>;

type TokenError = RequestTokenError<RequestError, StandardErrorResponse<CoreErrorResponseType>>;

type RelyingParty = Client<
    claims::ExtraClaims,
    CoreAuthDisplay,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJsonWebKey,
    CoreAuthPrompt,
    StandardErrorResponse<CoreErrorResponseType>,
    OidcTokenResponse,
    CoreTokenIntrospectionResponse,
    CoreRevocableToken,
    CoreRevocationErrorResponse,
    EndpointSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointMaybeSet,
    EndpointMaybeSet,
>;

pub(super) struct Provider {
    http: ProviderHttpClient,
    metadata: OidcMetadata,
    client: RelyingParty,
}

/// The authorization URL, and the values that the callback must match.
pub(super) struct AuthorizationRedirect {
    pub(super) url: String,
    pub(super) state: String,
    pub(super) nonce: String,
    pub(super) verifier: String,
}

/// The values stored when the login started, which are used to verify the token exchange.
pub(super) struct ExpectedLogin<'a> {
    pub(super) nonce: &'a str,
    pub(super) verifier: &'a str,
    /// The earliest acceptable login time, for a re-authentication.
    pub(super) not_before: Option<Timestamp>,
    pub(super) now: Timestamp,
}

impl Provider {
    pub(super) async fn discover(
        settings: &OidcSettings,
        secret: Option<SecretString>,
        redirect_uri: &str,
    ) -> Result<Self, OidcError> {
        let http = ProviderHttpClient::new()?;
        let issuer = IssuerUrl::new(settings.issuer.clone())
            .map_err(|_| OidcError::invalid_provider("the issuer URL is invalid"))?;
        let metadata =
            OidcMetadata::discover_async(issuer, &http).await.map_err(|error| OidcError::discovery(&error))?;
        let redirect = RedirectUrl::new(redirect_uri.to_owned())
            .map_err(|_| OidcError::invalid_provider("the console's redirect URI is invalid"))?;
        let secret = secret.map(|secret| ClientSecret::new(secret.expose_secret().to_owned()));
        let id = ClientId::new(settings.client_id.clone());
        let client = RelyingParty::from_provider_metadata(metadata.clone(), id, secret).set_redirect_uri(redirect);
        // The specification allows both client authentication methods. Prefer the more common HTTP Basic.
        let client = match metadata.token_endpoint_auth_methods_supported() {
            Some(methods)
                if methods.contains(&CoreClientAuthMethod::ClientSecretPost)
                    && !methods.contains(&CoreClientAuthMethod::ClientSecretBasic) =>
            {
                client.set_auth_type(AuthType::RequestBody)
            }
            _ => client,
        };
        Ok(Self { http, metadata, client })
    }

    /// Builds an authorization request. With `reauthenticate`, the provider must ask the user to log in again.
    pub(super) fn authorization_request(&self, settings: &OidcSettings, reauthenticate: bool) -> AuthorizationRedirect {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let flow = AuthenticationFlow::<CoreResponseType>::AuthorizationCode;
        let mut request = self
            .client
            .authorize_url(flow, CsrfToken::new_random, Nonce::new_random)
            .add_scopes(settings.scopes.iter().cloned().map(Scope::new))
            .set_pkce_challenge(challenge);
        if reauthenticate {
            request = request.add_prompt(CoreAuthPrompt::Login).set_max_age(Duration::ZERO);
        }
        let (url, state, nonce) = request.url();
        let (state, nonce) = (state.secret().clone(), nonce.secret().clone());
        AuthorizationRedirect { url: url.to_string(), state, nonce, verifier: verifier.secret().clone() }
    }

    /// Validates the `iss` parameter of a callback (RFC 9207). It is required if the provider advertises support for
    /// it.
    pub(super) fn check_callback_issuer(&self, iss: Option<&str>) -> Result<(), OidcError> {
        let supports_iss = self.metadata.additional_metadata().authorization_response_iss_parameter_supported;
        match iss {
            Some(iss) if iss == self.metadata.issuer().as_str() => Ok(()),
            None if supports_iss != Some(true) => Ok(()),
            _ => Err(OidcError::verification_failed("the response is from a different issuer (iss)")),
        }
    }

    /// Whether `auth_time` is missing from the provider's `claims_supported`, as for Google, GitLab and Dex. A token
    /// without the claim is not enough to conclude this: a user can remove `max_age` from the request.
    pub(super) fn omits_auth_time(&self) -> bool {
        self.metadata.claims_supported().is_some_and(|claims| claims.iter().all(|claim| claim.as_str() != "auth_time"))
    }

    /// Exchanges an authorization code for an ID token and verifies its claims.
    pub(super) async fn exchange_code_and_verify(
        &self,
        settings: &OidcSettings,
        code: &str,
        expected: &ExpectedLogin<'_>,
    ) -> Result<VerifiedIdentity, OidcError> {
        let exchange = self.client.exchange_code(AuthorizationCode::new(code.to_owned()));
        let exchange =
            exchange.map_err(|_| OidcError::invalid_provider("the discovery document has no token endpoint"))?;
        let exchange = exchange.set_pkce_verifier(PkceCodeVerifier::new(expected.verifier.to_owned()));
        let tokens: OidcTokenResponse =
            exchange.request_async(&self.http).await.map_err(|error| OidcError::exchange(&error))?;
        let token =
            tokens.id_token().ok_or_else(|| OidcError::invalid_provider("the token response has no ID token"))?;
        let to_datetime = |millis: i64| chrono::DateTime::from_timestamp_millis(millis).unwrap_or_default();
        let (expiry_cutoff, max_issue_time) =
            (to_datetime(expected.now.0 - MAX_CLOCK_SKEW_MILLIS), to_datetime(expected.now.0 + MAX_CLOCK_SKEW_MILLIS));
        let min_auth_time = expected.not_before.map(|at| to_datetime(at.0 - MAX_CLOCK_SKEW_MILLIS));
        let omits_auth_time = self.omits_auth_time();
        let verifier = self
            .client
            .id_token_verifier()
            .set_allowed_algs(ACCEPTED_SIGNING_ALGORITHMS)
            // Allow additional audiences here. `VerifiedIdentity::from_claims` accepts them only in a token that was
            // issued to this client.
            .set_other_audience_verifier_fn(|_| true)
            .set_time_fn(move || expiry_cutoff)
            .set_issue_time_verifier_fn(move |at| match at > max_issue_time {
                true => Err("the ID token's issue time is in the future".to_owned()),
                false => Ok(()),
            })
            .set_auth_time_verifier_fn(move |at| match (min_auth_time, at) {
                (None, _) => Ok(()),
                (Some(min_auth_time), Some(at)) if at >= min_auth_time => Ok(()),
                (Some(_), Some(_)) => Err("the login is too old (auth_time)".to_owned()),
                // The provider never reports `auth_time`. The caller does not count such a login as a
                // re-authentication; see `VerifiedIdentity::login_time_unavailable`.
                (Some(_), None) if omits_auth_time => Ok(()),
                (Some(_), None) => Err("the login time is missing (auth_time)".to_owned()),
            });
        let nonce = Nonce::new(expected.nonce.to_owned());
        let claims = token.claims(&verifier, &nonce).map_err(|error| OidcError::claims(&error))?;
        let mut verified_identity =
            VerifiedIdentity::from_claims(self.metadata.issuer().as_str(), claims, settings, expected.now)?;
        verified_identity.login_time_unavailable = omits_auth_time && claims.auth_time().is_none();
        if verified_identity.groups.is_none() || verified_identity.names.is_empty() {
            let subject = claims.subject().clone();
            verified_identity.merge_claims(self.user_info(&tokens, subject).await?, settings);
        }
        Ok(verified_identity)
    }

    /// Fetches additional claims from the user info endpoint. Returns `None` if the provider has no such endpoint.
    async fn user_info(
        &self,
        tokens: &OidcTokenResponse,
        subject: SubjectIdentifier,
    ) -> Result<Option<serde_json::Value>, OidcError> {
        let access = tokens.access_token().clone();
        let Ok(request) = self.client.user_info(access, Some(subject)) else { return Ok(None) };
        let response: Result<UserInfoClaims<claims::ExtraClaims, CoreGenderClaim>, _> =
            request.request_async(&self.http).await;
        let claims = response.map_err(|error| OidcError::user_info(&error))?;
        Ok(serde_json::to_value(&claims).ok())
    }

    /// Tests the configuration without a user. An invalid authorization code is sent, and the error shows whether the
    /// provider accepts the client ID and secret.
    pub(super) async fn test_configuration(&self, settings: &OidcSettings) -> Result<OidcTestResult, OidcError> {
        let supported = self.metadata.id_token_signing_alg_values_supported();
        if !supported.iter().any(|algorithm| ACCEPTED_SIGNING_ALGORITHMS.contains(algorithm)) {
            return Err(OidcError::invalid_provider("none of the ID token signing algorithms is supported"));
        }
        let mut passed =
            vec![format!("Provider found, with {}", pluralize(self.metadata.jwks().keys().len() as u64, "key"))];
        let mut notes = self.configuration_warnings(settings);
        let exchange = self.client.exchange_code(AuthorizationCode::new("none".to_owned()));
        let exchange =
            exchange.map_err(|_| OidcError::invalid_provider("the discovery document has no token endpoint"))?;
        let exchange = exchange.set_pkce_verifier(PkceCodeVerifier::new("n".repeat(43)));
        match exchange.request_async(&self.http).await {
            Err(TokenError::ServerResponse(response)) => match response.error() {
                CoreErrorResponseType::InvalidGrant => passed.push("Client ID and secret accepted".to_owned()),
                CoreErrorResponseType::InvalidClient | CoreErrorResponseType::UnauthorizedClient => {
                    return Err(OidcError::client_rejected());
                }
                other => notes.push(format!(
                    "Cannot verify the client credentials: the provider returned {:?}",
                    refusal::sanitize(other.as_ref())
                )),
            },
            Err(error) => return Err(OidcError::exchange(&error)),
            Ok(_) => {
                return Err(OidcError::invalid_provider("the token endpoint accepted an invalid authorization code"));
            }
        }
        let authorization_endpoint = self.metadata.authorization_endpoint().to_string();
        Ok(OidcTestResult { authorization_endpoint, passed, notes })
    }

    fn configuration_warnings(&self, settings: &OidcSettings) -> Vec<String> {
        let mut notes = Vec::new();
        let methods = &self.metadata.additional_metadata().code_challenge_methods_supported;
        if methods.as_ref().is_some_and(|methods| !methods.iter().any(|method| method == "S256")) {
            notes.push("The provider does not list the PKCE method S256".to_owned());
        }
        if self.omits_auth_time() {
            let note = "The provider does not list the claim auth_time, so it cannot re-authenticate users. They need \
             two-factor authentication in this console to start dangerous operations.";
            notes.push(note.to_owned());
        }
        if let Some(supported) = self.metadata.scopes_supported() {
            let unknown =
                settings.scopes.iter().filter(|scope| supported.iter().all(|supported| supported.as_str() != **scope));
            notes.extend(
                unknown.map(|scope| format!("The provider does not list the scope {}", refusal::sanitize(scope))),
            );
        }
        if let Some(supported) = self.metadata.claims_supported() {
            let supported: Vec<String> = supported.iter().map(|name| name.to_string()).collect();
            let configured = [&settings.groups_claim, &settings.name_claim];
            let unknown = configured.into_iter().filter(|claim| !supported.contains(claim));
            notes.extend(
                unknown.map(|claim| format!("The provider does not list the claim {}", refusal::sanitize(claim))),
            );
        }
        notes
    }
}
