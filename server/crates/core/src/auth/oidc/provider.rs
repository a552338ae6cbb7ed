//! Requests to the provider. An ID token is used only after its signature (by a key from the provider's key set),
//! issuer, audience, nonce and times are verified.

mod claims;
mod refusal;

pub(super) use claims::Proved;
pub(super) use refusal::Refusal;

use super::http::{Http, NoAnswer};
use openidconnect::{
    AuthType, AuthenticationFlow, AuthorizationCode, Client, ClientId, ClientSecret, CsrfToken, EmptyExtraTokenFields,
    EndpointMaybeSet, EndpointNotSet, EndpointSet, IdTokenFields, IssuerUrl, Nonce, OAuth2TokenResponse,
    PkceCodeChallenge, PkceCodeVerifier, ProviderMetadata, RedirectUrl, RequestTokenError, Scope,
    StandardErrorResponse, StandardTokenResponse, SubjectIdentifier, TokenResponse, UserInfoClaims,
    core::{
        CoreAuthDisplay, CoreAuthPrompt, CoreClaimName, CoreClaimType, CoreClientAuthMethod, CoreErrorResponseType,
        CoreGenderClaim, CoreGrantType, CoreJsonWebKey, CoreJweContentEncryptionAlgorithm,
        CoreJweKeyManagementAlgorithm, CoreJwsSigningAlgorithm, CoreResponseMode, CoreResponseType, CoreRevocableToken,
        CoreRevocationErrorResponse, CoreSubjectIdentifierType, CoreTokenIntrospectionResponse, CoreTokenType,
    },
};
use quorate_domain::{
    Timestamp,
    oidc::{OidcSettings, OidcTried},
    words::counted,
};
use secrecy::{ExposeSecret, SecretString};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How far the clocks of provider and console may differ.
pub(super) const LEEWAY_MILLIS: i64 = 60_000;

/// Signatures that are taken. Those with the client's secret as their key are not: whoever has it could be anybody.
const ALGORITHMS: [CoreJwsSigningAlgorithm; 9] = [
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

/// What the configuration of a provider says beyond the core specification.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct More {
    /// RFC 8414: how codes may be proved.
    code_challenge_methods_supported: Option<Vec<String>>,
    /// RFC 9207: that answers name the issuer.
    authorization_response_iss_parameter_supported: Option<bool>,
}

impl openidconnect::AdditionalProviderMetadata for More {}

type Metadata = ProviderMetadata<
    More,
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

type Tokens = StandardTokenResponse<
    IdTokenFields<
        claims::Others,
        EmptyExtraTokenFields,
        CoreGenderClaim,
        CoreJweContentEncryptionAlgorithm,
        CoreJwsSigningAlgorithm,
    >,
    CoreTokenType,
>;

type Failed = RequestTokenError<NoAnswer, StandardErrorResponse<CoreErrorResponseType>>;

type Relying = Client<
    claims::Others,
    CoreAuthDisplay,
    CoreGenderClaim,
    CoreJweContentEncryptionAlgorithm,
    CoreJsonWebKey,
    CoreAuthPrompt,
    StandardErrorResponse<CoreErrorResponseType>,
    Tokens,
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

/// A provider as it says right now that it is.
pub(super) struct Provider {
    http: Http,
    metadata: Metadata,
    client: Relying,
}

/// Where to send somebody, and what the way back has to fit.
pub(super) struct Sent {
    pub(super) url: String,
    pub(super) state: String,
    pub(super) nonce: String,
    pub(super) verifier: String,
}

/// What the way back brought, beside the code.
pub(super) struct Expected<'a> {
    pub(super) nonce: &'a str,
    pub(super) verifier: &'a str,
    /// The earliest moment at which the person may have proved who it is.
    pub(super) not_before: Option<Timestamp>,
    pub(super) now: Timestamp,
}

impl Provider {
    /// Reads the provider's configuration and keys.
    pub(super) async fn discover(
        settings: &OidcSettings,
        secret: Option<SecretString>,
        redirect_uri: &str,
    ) -> Result<Self, Refusal> {
        let http = Http::new()?;
        let issuer =
            IssuerUrl::new(settings.issuer.clone()).map_err(|_| Refusal::nonsense("the issuer URL is invalid"))?;
        let metadata = Metadata::discover_async(issuer, &http).await.map_err(|error| Refusal::discovery(&error))?;
        let redirect = RedirectUrl::new(redirect_uri.to_owned())
            .map_err(|_| Refusal::nonsense("the console's redirect URI is invalid"))?;
        let secret = secret.map(|secret| ClientSecret::new(secret.expose_secret().to_owned()));
        let id = ClientId::new(settings.client_id.clone());
        let client = Relying::from_provider_metadata(metadata.clone(), id, secret).set_redirect_uri(redirect);
        // Both ways are in the specification; the header is what is usual.
        let client = match metadata.token_endpoint_auth_methods_supported() {
            Some(ways)
                if ways.contains(&CoreClientAuthMethod::ClientSecretPost)
                    && !ways.contains(&CoreClientAuthMethod::ClientSecretBasic) =>
            {
                client.set_auth_type(AuthType::RequestBody)
            }
            _ => client,
        };
        Ok(Self { http, metadata, client })
    }

    /// A login to send somebody to; with `again`, one that proves the person anew.
    pub(super) fn send(&self, settings: &OidcSettings, again: bool) -> Sent {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let flow = AuthenticationFlow::<CoreResponseType>::AuthorizationCode;
        let mut request = self
            .client
            .authorize_url(flow, CsrfToken::new_random, Nonce::new_random)
            .add_scopes(settings.scopes.iter().cloned().map(Scope::new))
            .set_pkce_challenge(challenge);
        if again {
            request = request.add_prompt(CoreAuthPrompt::Login).set_max_age(Duration::ZERO);
        }
        let (url, state, nonce) = request.url();
        let (state, nonce) = (state.secret().clone(), nonce.secret().clone());
        Sent { url: url.to_string(), state, nonce, verifier: verifier.secret().clone() }
    }

    /// Whether an answer with this `iss` can be the provider's (RFC 9207): where it says that it always names itself, one without
    /// is another one's.
    pub(super) fn check_answer(&self, iss: Option<&str>) -> Result<(), Refusal> {
        let names_itself = self.metadata.additional_metadata().authorization_response_iss_parameter_supported;
        match iss {
            Some(iss) if iss == self.metadata.issuer().as_str() => Ok(()),
            None if names_itself != Some(true) => Ok(()),
            _ => Err(Refusal::token("the response is from a different issuer (iss)")),
        }
    }

    /// Whether the provider lists its claims without `auth_time`, as Google, GitLab and Dex do. A token without the claim is not
    /// enough to conclude this: a user can remove `max_age` from the request.
    pub(super) fn omits_auth_time(&self) -> bool {
        self.metadata.claims_supported().is_some_and(|claims| claims.iter().all(|claim| claim.as_str() != "auth_time"))
    }

    /// Trades a code for the claims that it stands for.
    pub(super) async fn redeem(
        &self,
        settings: &OidcSettings,
        code: &str,
        expected: &Expected<'_>,
    ) -> Result<Proved, Refusal> {
        let exchange = self.client.exchange_code(AuthorizationCode::new(code.to_owned()));
        let exchange = exchange.map_err(|_| Refusal::nonsense("the discovery document has no token endpoint"))?;
        let exchange = exchange.set_pkce_verifier(PkceCodeVerifier::new(expected.verifier.to_owned()));
        let tokens: Tokens = exchange.request_async(&self.http).await.map_err(|error| Refusal::exchange(&error))?;
        let token = tokens.id_token().ok_or_else(|| Refusal::nonsense("the token response has no ID token"))?;
        let moment = |millis: i64| chrono::DateTime::from_timestamp_millis(millis).unwrap_or_default();
        let (late, early) = (moment(expected.now.0 - LEEWAY_MILLIS), moment(expected.now.0 + LEEWAY_MILLIS));
        let fresh = expected.not_before.map(|at| moment(at.0 - LEEWAY_MILLIS));
        let omits_auth_time = self.omits_auth_time();
        let verifier = self
            .client
            .id_token_verifier()
            .set_allowed_algs(ALGORITHMS)
            // `Proved::read` accepts other audiences only in a token that was issued to this client.
            .set_other_audience_verifier_fn(|_| true)
            .set_time_fn(move || late)
            .set_issue_time_verifier_fn(move |at| match at > early {
                true => Err("the ID token's issue time is in the future".to_owned()),
                false => Ok(()),
            })
            .set_auth_time_verifier_fn(move |at| match (fresh, at) {
                (None, _) => Ok(()),
                (Some(fresh), Some(at)) if at >= fresh => Ok(()),
                (Some(_), Some(_)) => Err("the login is too old (auth_time)".to_owned()),
                // The caller does not count this as a re-authentication; see `Proved::login_time_unavailable`.
                (Some(_), None) if omits_auth_time => Ok(()),
                (Some(_), None) => Err("the login time is missing (auth_time)".to_owned()),
            });
        let nonce = Nonce::new(expected.nonce.to_owned());
        let claims = token.claims(&verifier, &nonce).map_err(|error| Refusal::claims(&error))?;
        let mut proved = Proved::read(self.metadata.issuer().as_str(), claims, settings, expected.now)?;
        proved.login_time_unavailable = omits_auth_time && claims.auth_time().is_none();
        if proved.groups.is_none() || proved.names.is_empty() {
            let subject = claims.subject().clone();
            proved.add(self.user_info(&tokens, subject).await?, settings);
        }
        Ok(proved)
    }

    /// What the provider tells of somebody beside the ID token; nothing where it has no place for that.
    async fn user_info(
        &self,
        tokens: &Tokens,
        subject: SubjectIdentifier,
    ) -> Result<Option<serde_json::Value>, Refusal> {
        let access = tokens.access_token().clone();
        let Ok(request) = self.client.user_info(access, Some(subject)) else { return Ok(None) };
        let answer: Result<UserInfoClaims<claims::Others, CoreGenderClaim>, _> =
            request.request_async(&self.http).await;
        let claims = answer.map_err(|error| Refusal::user_info(&error))?;
        Ok(serde_json::to_value(&claims).ok())
    }

    /// What can be said of a login without a person: a code that is none is offered, and the provider's word for what is wrong
    /// with it tells whether it knows the client and its secret.
    pub(super) async fn tried(&self, settings: &OidcSettings) -> Result<OidcTried, Refusal> {
        let supported = self.metadata.id_token_signing_alg_values_supported();
        if !supported.iter().any(|known| ALGORITHMS.contains(known)) {
            return Err(Refusal::nonsense("none of the ID token signing algorithms is supported"));
        }
        let mut fine =
            vec![format!("Provider found, with {}", counted(self.metadata.jwks().keys().len() as u64, "key"))];
        let mut notes = self.notes(settings);
        let exchange = self.client.exchange_code(AuthorizationCode::new("none".to_owned()));
        let exchange = exchange.map_err(|_| Refusal::nonsense("the discovery document has no token endpoint"))?;
        let exchange = exchange.set_pkce_verifier(PkceCodeVerifier::new("n".repeat(43)));
        match exchange.request_async(&self.http).await {
            Err(Failed::ServerResponse(answer)) => match answer.error() {
                CoreErrorResponseType::InvalidGrant => fine.push("Client ID and secret accepted".to_owned()),
                CoreErrorResponseType::InvalidClient | CoreErrorResponseType::UnauthorizedClient => {
                    return Err(Refusal::client());
                }
                other => notes.push(format!(
                    "Cannot verify the client credentials: the provider returned {:?}",
                    refusal::short(other.as_ref())
                )),
            },
            Err(error) => return Err(Refusal::exchange(&error)),
            Ok(_) => return Err(Refusal::nonsense("the token endpoint accepted an invalid authorization code")),
        }
        let authorization_endpoint = self.metadata.authorization_endpoint().to_string();
        Ok(OidcTried { authorization_endpoint, fine, notes })
    }

    fn notes(&self, settings: &OidcSettings) -> Vec<String> {
        let mut notes = Vec::new();
        let proofs = &self.metadata.additional_metadata().code_challenge_methods_supported;
        if proofs.as_ref().is_some_and(|proofs| !proofs.iter().any(|proof| proof == "S256")) {
            notes.push("The provider does not list the PKCE method S256".to_owned());
        }
        if self.omits_auth_time() {
            let note = "The provider does not list the claim auth_time, so it cannot re-authenticate users. They need \
             two-factor authentication in this console to start dangerous operations.";
            notes.push(note.to_owned());
        }
        if let Some(known) = self.metadata.scopes_supported() {
            let unknown = settings.scopes.iter().filter(|scope| known.iter().all(|known| known.as_str() != **scope));
            notes
                .extend(unknown.map(|scope| format!("The provider does not list the scope {}", refusal::short(scope))));
        }
        if let Some(known) = self.metadata.claims_supported() {
            let known: Vec<String> = known.iter().map(|name| name.to_string()).collect();
            let asked = [&settings.groups_claim, &settings.name_claim];
            let unknown = asked.into_iter().filter(|claim| !known.contains(claim));
            notes
                .extend(unknown.map(|claim| format!("The provider does not list the claim {}", refusal::short(claim))));
        }
        notes
    }
}
