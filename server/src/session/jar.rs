//! Signed cookies other than the session ID: the known-browser marker, the current single sign-on attempt and the last
//! single sign-on error.
//!
//! This state is kept in cookies so that unauthenticated clients cannot cause database writes. Every cookie is
//! host-only and `HttpOnly`.

use super::cookie_name;
use crate::http::public_url::PublicUrl;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use quorate_core::auth::sessions::PENDING_LOGIN_TTL_MILLIS;
use quorate_core::{Console, CoreError, KNOWN_BROWSER_TTL_SECONDS};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use tower_sessions::cookie::Cookie;
use tower_sessions::session::Id;

/// The maximum size of a cookie value. Browsers drop a cookie that exceeds about 4 KiB, including its name and
/// attributes.
const MAX_VALUE_BYTES: usize = 3800;
const CLEAR_SITE_DATA: HeaderName = HeaderName::from_static("clear-site-data");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CookieKind {
    /// Marks a browser from which a user has logged in before.
    KnownBrowser,
    /// A single sign-on attempt that is waiting for the provider's callback.
    SsoAttempt,
    /// The error from the last single sign-on attempt.
    SsoError,
}

impl CookieKind {
    /// The suffix of the cookie's name. The signature covers it too, so that a value is valid for only one kind of
    /// cookie.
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

/// The cookies of a request, and the headers to add to its response.
#[derive(Clone)]
pub struct Jar {
    name: Arc<str>,
    https: bool,
    request_cookies: Arc<HeaderMap>,
    response_headers: Arc<Mutex<HeaderMap>>,
}

impl fmt::Debug for Jar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jar")
    }
}

impl Jar {
    fn new(url: &PublicUrl, headers: &HeaderMap) -> Self {
        let mut request_cookies = HeaderMap::new();
        for cookies in headers.get_all(header::COOKIE) {
            request_cookies.append(header::COOKIE, cookies.clone());
        }
        Self {
            name: cookie_name(url).into(),
            https: url.is_https(),
            request_cookies: Arc::new(request_cookies),
            response_headers: Arc::default(),
        }
    }

    /// Returns a cookie's value without verifying its signature.
    pub(super) fn raw_value(&self, kind: CookieKind) -> Option<String> {
        let name = format!("{}-{}", self.name, kind.name());
        let texts = self.request_cookies.get_all(header::COOKIE).iter().filter_map(|cookies| cookies.to_str().ok());
        let mut cookies = texts.flat_map(|text| Cookie::split_parse(text.to_owned())).filter_map(Result::ok);
        cookies.find(|cookie| cookie.name() == name).map(|cookie| cookie.value().to_owned())
    }

    /// Verifies and decodes a signed cookie.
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

    /// Signs and sets a cookie. Returns false if the value is too large for a cookie.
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

    /// Sets a cookie whose value is already signed.
    pub(super) fn set_signed(&self, kind: CookieKind, text: &str) {
        self.set_cookie(&format!("-{}", kind.name()), text, Some(kind.max_age_seconds()));
    }

    /// Deletes a cookie if the browser sent it.
    pub(super) fn remove(&self, kind: CookieKind) {
        if self.raw_value(kind).is_some() {
            self.set_cookie(&format!("-{}", kind.name()), "", Some(0));
        }
    }

    /// Sets the session cookie to a new ID.
    pub(super) fn renew_session(&self, id: &Id) {
        self.set_cookie("", &id.to_string(), None);
    }

    /// Deletes the session cookie.
    pub(super) fn end_session(&self) {
        self.set_cookie("", "", Some(0));
    }

    /// Clears the browser's storage, which records the keys that the user viewed.
    ///
    /// Cookies are not cleared, because that would affect other sites in the domain. The cache is kept too, because it
    /// has only public files.
    pub(super) fn clear_storage(&self) {
        self.add_response_header(CLEAR_SITE_DATA, HeaderValue::from_static("\"storage\""));
    }

    fn set_cookie(&self, suffix: &str, value: &str, seconds: Option<i64>) {
        let age = seconds.map_or_else(String::new, |seconds| format!("; Max-Age={seconds}"));
        let secure = if self.https { "; Secure" } else { "" };
        let cookie = format!("{}{suffix}={value}; HttpOnly; SameSite=Lax{secure}; Path=/{age}", self.name);
        if let Ok(cookie) = HeaderValue::from_str(&cookie) {
            self.add_response_header(header::SET_COOKIE, cookie);
        }
    }

    fn add_response_header(&self, name: HeaderName, value: HeaderValue) {
        self.response_headers.lock().unwrap_or_else(PoisonError::into_inner).append(name, value);
    }
}

/// Middleware that provides the `Jar` and adds its headers to the response. It must wrap the session layer, so that the
/// jar's cookies override the session layer's cookies.
pub async fn apply_cookies(State(url): State<PublicUrl>, mut request: Request, next: Next) -> Response {
    let jar = Jar::new(&url, request.headers());
    request.extensions_mut().insert(jar.clone());
    let mut response = next.run(request).await;
    drop_cookie_removals(response.headers_mut());
    let response_headers = std::mem::take(&mut *jar.response_headers.lock().unwrap_or_else(PoisonError::into_inner));
    for (name, value) in &response_headers {
        response.headers_mut().append(name, value.clone());
    }
    response
}

/// Drops the cookie removals that the session layer adds for every unknown ID.
///
/// During an ID rotation, a request with the old ID may still be in flight. If its response arrived last, it would
/// delete the new cookie. A stale ID in the browser is harmless, and logout deletes the cookie through
/// [`Jar::end_session`].
fn drop_cookie_removals(headers: &mut HeaderMap) {
    let is_removal = |cookie: &HeaderValue| cookie.to_str().is_ok_and(|text| text.contains("; Max-Age=0"));
    let cookies: Vec<HeaderValue> = headers.get_all(header::SET_COOKIE).iter().cloned().collect();
    headers.remove(header::SET_COOKIE);
    for cookie in cookies.into_iter().filter(|cookie| !is_removal(cookie)) {
        headers.append(header::SET_COOKIE, cookie);
    }
}
