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
use quorate_core::{Console, CoreError, KNOWN_SECONDS, auth::sessions::HALFWAY_MILLIS};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
};
use tower_sessions::{cookie::Cookie, session::Id};

/// Browsers drop what is larger, with its name and attributes.
const VALUE_MAX: usize = 3800;
const CLEAR_SITE_DATA: HeaderName = HeaderName::from_static("clear-site-data");

/// What is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kept {
    /// What the browser is known by.
    Known,
    /// A login that went to a provider.
    Attempt,
    /// Why the last such login failed.
    Refused,
}

impl Kept {
    /// Its part of the cookie's name, and the purpose that it is signed for.
    fn word(self) -> &'static str {
        match self {
            Self::Known => "known",
            Self::Attempt => "sign-on",
            Self::Refused => "refused",
        }
    }

    fn seconds(self) -> i64 {
        match self {
            Self::Known => KNOWN_SECONDS,
            Self::Attempt | Self::Refused => HALFWAY_MILLIS / 1000,
        }
    }
}

/// The cookies that came with a request, and what goes back beside its answer.
#[derive(Clone)]
pub struct Jar {
    name: Arc<str>,
    https: bool,
    came: Arc<HeaderMap>,
    goes: Arc<Mutex<HeaderMap>>,
}

impl fmt::Debug for Jar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Jar")
    }
}

impl Jar {
    fn of(url: &PublicUrl, headers: &HeaderMap) -> Self {
        let mut came = HeaderMap::new();
        for cookies in headers.get_all(header::COOKIE) {
            came.append(header::COOKIE, cookies.clone());
        }
        Self { name: cookie_name(url).into(), https: url.https(), came: Arc::new(came), goes: Arc::default() }
    }

    /// What the browser sent of it, whoever wrote that.
    pub(super) fn text(&self, kept: Kept) -> Option<String> {
        let name = format!("{}-{}", self.name, kept.word());
        let texts = self.came.get_all(header::COOKIE).iter().filter_map(|cookies| cookies.to_str().ok());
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
        kept: Kept,
    ) -> Result<Option<T>, CoreError> {
        match self.text(kept) {
            Some(text) => console.auth.vouched(kept.word(), &text).await,
            None => Ok(None),
        }
    }

    /// Gives the browser something to keep; false for what is too large for a cookie.
    ///
    /// # Errors
    /// The storage failed.
    pub(super) async fn keep(
        &self,
        console: &Console,
        kept: Kept,
        what: &(impl Serialize + Sync),
    ) -> Result<bool, CoreError> {
        let text = console.auth.vouch(kept.word(), what).await?;
        let fits = text.len() <= VALUE_MAX;
        if fits {
            self.put(kept, &text);
        }
        Ok(fits)
    }

    /// The same with a text that is signed already.
    pub(super) fn put(&self, kept: Kept, text: &str) {
        self.set(&format!("-{}", kept.word()), text, Some(kept.seconds()));
    }

    /// Takes something back that the browser keeps.
    pub(super) fn forget(&self, kept: Kept) {
        if self.text(kept).is_some() {
            self.set(&format!("-{}", kept.word()), "", Some(0));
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
    pub(super) fn clear_site(&self) {
        self.add(CLEAR_SITE_DATA, HeaderValue::from_static("\"storage\""));
    }

    fn set(&self, word: &str, value: &str, seconds: Option<i64>) {
        let age = seconds.map_or_else(String::new, |seconds| format!("; Max-Age={seconds}"));
        let secure = if self.https { "; Secure" } else { "" };
        let cookie = format!("{}{word}={value}; HttpOnly; SameSite=Lax{secure}; Path=/{age}", self.name);
        if let Ok(cookie) = HeaderValue::from_str(&cookie) {
            self.add(header::SET_COOKIE, cookie);
        }
    }

    fn add(&self, name: HeaderName, value: HeaderValue) {
        self.goes.lock().unwrap_or_else(PoisonError::into_inner).append(name, value);
    }
}

/// The layer: outside of that of the session, whose cookie stands first.
pub async fn carry(State(url): State<PublicUrl>, mut request: Request, next: Next) -> Response {
    let jar = Jar::of(&url, request.headers());
    request.extensions_mut().insert(jar.clone());
    let mut response = next.run(request).await;
    drop_removals(response.headers_mut());
    let goes = std::mem::take(&mut *jar.goes.lock().unwrap_or_else(PoisonError::into_inner));
    for (name, value) in &goes {
        response.headers_mut().append(name, value.clone());
    }
    response
}

/// Takes out that the session layer removes its cookie, as it does for each id that it does not find. While a session takes a new id a
/// request with the old one may be under way, and its answer may come last: it would take the new id from the browser. A dead id
/// that stays there opens nothing. Whoever logs out gives it back by [`Jar::end_session`].
fn drop_removals(headers: &mut HeaderMap) {
    let removes = |cookie: &HeaderValue| cookie.to_str().is_ok_and(|text| text.contains("; Max-Age=0"));
    let cookies: Vec<HeaderValue> = headers.get_all(header::SET_COOKIE).iter().cloned().collect();
    headers.remove(header::SET_COOKIE);
    for cookie in cookies.into_iter().filter(|cookie| !removes(cookie)) {
        headers.append(header::SET_COOKIE, cookie);
    }
}
