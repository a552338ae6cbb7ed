//! What browsers keep for the console beside the session's id, each in a cookie of its own: that somebody logged in here before, a
//! login that went to a provider, and why the last one failed. Invariant: all of it is signed (`core::users`) and costs no row, so that
//! strangers leave nothing in the database; every cookie is for this host and no script.

use super::cookie_name;
use crate::http::public_url::PublicUrl;
use axum::{
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use quorate_core::{Console, CoreError, KNOWN_BROWSER_TTL_SECONDS, auth::sessions::PENDING_LOGIN_TTL_MILLIS};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
};
use tower_sessions::{cookie::Cookie, session::Id};

/// Browsers drop what is larger, with its name and attributes.
const MAX_VALUE_BYTES: usize = 3800;
const CLEAR_SITE_DATA: HeaderName = HeaderName::from_static("clear-site-data");

/// What is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CookieKind {
    /// What the browser is known by.
    KnownBrowser,
    /// A login that went to a provider.
    SsoAttempt,
    /// Why the last such login failed.
    SsoError,
}

impl CookieKind {
    /// Its part of the cookie's name, and the purpose that it is signed for.
    fn name(self) -> &'static str {
        match self {
            Self::KnownBrowser => "known",
            Self::SsoAttempt => "sign-on",
            Self::SsoError => "refused",
        }
    }

    fn max_age_seconds(self) -> i64 {
        match self {
            Self::KnownBrowser => KNOWN_BROWSER_TTL_SECONDS,
            Self::SsoAttempt | Self::SsoError => PENDING_LOGIN_TTL_MILLIS / 1000,
        }
    }
}

/// The cookies that came with a request, and what goes back beside its answer.
#[derive(Clone)]
pub struct Jar {
    name: Arc<str>,
    https: bool,
    incoming: Arc<HeaderMap>,
    outgoing: Arc<Mutex<HeaderMap>>,
}

impl fmt::Debug for Jar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jar")
    }
}

impl Jar {
    fn new(url: &PublicUrl, headers: &HeaderMap) -> Self {
        let mut incoming = HeaderMap::new();
        for cookies in headers.get_all(header::COOKIE) {
            incoming.append(header::COOKIE, cookies.clone());
        }
        Self {
            name: cookie_name(url).into(),
            https: url.is_https(),
            incoming: Arc::new(incoming),
            outgoing: Arc::default(),
        }
    }

    /// What the browser sent of it, whoever wrote that.
    pub(super) fn raw_value(&self, kind: CookieKind) -> Option<String> {
        let name = format!("{}-{}", self.name, kind.name());
        let texts = self.incoming.get_all(header::COOKIE).iter().filter_map(|cookies| cookies.to_str().ok());
        let mut cookies = texts.flat_map(|text| Cookie::split_parse(text.to_owned())).filter_map(Result::ok);
        cookies.find(|cookie| cookie.name() == name).map(|cookie| cookie.value().to_owned())
    }

    /// What the browser kept.
    ///
    /// # Errors
    /// The storage failed.
    pub(super) async fn read<T: DeserializeOwned>(
        &self,
        console: &Console,
        kind: CookieKind,
    ) -> Result<Option<T>, CoreError> {
        match self.raw_value(kind) {
            Some(text) => console.auth.verify_cookie(kind.name(), &text).await,
            None => Ok(None),
        }
    }

    /// Gives the browser something to keep; false for what is too large for a cookie.
    ///
    /// # Errors
    /// The storage failed.
    pub(super) async fn store(
        &self,
        console: &Console,
        kind: CookieKind,
        value: &(impl Serialize + Sync),
    ) -> Result<bool, CoreError> {
        let text = console.auth.sign_cookie(kind.name(), value).await?;
        let fits = text.len() <= MAX_VALUE_BYTES;
        if fits {
            self.set_signed(kind, &text);
        }
        Ok(fits)
    }

    /// The same with a text that is signed already.
    pub(super) fn set_signed(&self, kind: CookieKind, text: &str) {
        self.set(&format!("-{}", kind.name()), text, Some(kind.max_age_seconds()));
    }

    /// Takes something back that the browser keeps.
    pub(super) fn remove(&self, kind: CookieKind) {
        if self.raw_value(kind).is_some() {
            self.set(&format!("-{}", kind.name()), "", Some(0));
        }
    }

    /// The session goes on under this id.
    pub(super) fn renew_session(&self, id: &Id) {
        self.set("", &id.to_string(), None);
    }

    /// The session ended, and the browser forgets its id.
    pub(super) fn end_session(&self) {
        self.set("", "", Some(0));
    }

    /// Whatever pages put into the browser's storage goes; which keys somebody looked at is there. Cookies stay: those of other sites
    /// of the domain would go, too. So does the cache, which holds files that are the same for everybody.
    pub(super) fn clear_storage(&self) {
        self.add(CLEAR_SITE_DATA, HeaderValue::from_static("\"storage\""));
    }

    fn set(&self, suffix: &str, value: &str, seconds: Option<i64>) {
        let age = seconds.map_or_else(String::new, |seconds| format!("; Max-Age={seconds}"));
        let secure = if self.https { "; Secure" } else { "" };
        let cookie = format!("{}{suffix}={value}; HttpOnly; SameSite=Lax{secure}; Path=/{age}", self.name);
        if let Ok(cookie) = HeaderValue::from_str(&cookie) {
            self.add(header::SET_COOKIE, cookie);
        }
    }

    fn add(&self, name: HeaderName, value: HeaderValue) {
        self.outgoing.lock().unwrap_or_else(PoisonError::into_inner).append(name, value);
    }
}

/// The layer: outside of that of the session, whose cookie stands first.
pub async fn apply_cookies(State(url): State<PublicUrl>, mut request: Request, next: Next) -> Response {
    let jar = Jar::new(&url, request.headers());
    request.extensions_mut().insert(jar.clone());
    let mut response = next.run(request).await;
    drop_removals(response.headers_mut());
    let outgoing = std::mem::take(&mut *jar.outgoing.lock().unwrap_or_else(PoisonError::into_inner));
    for (name, value) in &outgoing {
        response.headers_mut().append(name, value.clone());
    }
    response
}

/// Takes out that the session layer removes its cookie, as it does for each id that it does not find. While a session takes a new id a
/// request with the old one may be under way, and its answer may come last: it would take the new id from the browser. A dead id
/// that stays there opens nothing. Whoever logs out gives it back by [`Jar::end_session`].
fn drop_removals(headers: &mut HeaderMap) {
    let is_removal = |cookie: &HeaderValue| cookie.to_str().is_ok_and(|text| text.contains("; Max-Age=0"));
    let cookies: Vec<HeaderValue> = headers.get_all(header::SET_COOKIE).iter().cloned().collect();
    headers.remove(header::SET_COOKIE);
    for cookie in cookies.into_iter().filter(|cookie| !is_removal(cookie)) {
        headers.append(header::SET_COOKIE, cookie);
    }
}
