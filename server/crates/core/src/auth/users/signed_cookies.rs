//! Signed values that browsers store for the console. A signature is valid for one purpose, its key is encrypted at
//! rest, and no database row is needed.

use crate::{
    auth::{Auth, sessions::LoggedIn},
    error::CoreError,
    random,
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hmac::{Hmac, Mac};
use quorate_domain::{Timestamp, UserId};
use quorate_store::UserRow;
use secrecy::{ExposeSecret, SecretString};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use sha2::Sha256;

/// The setting that holds the key.
const KEY_SETTING: &str = "browsers_key";
/// The purpose of what a browser is known by.
const KNOWN_BROWSER_PURPOSE: &str = "known";
/// For how long a browser is known that nobody logs in with, in seconds: half a year.
pub const KNOWN_BROWSER_TTL_SECONDS: i64 = 180 * 24 * 3600;

/// A browser that somebody was logged in with before. It proves nothing but that: its tries of a password are counted apart from
/// those of strangers, until the account is changed. Whoever had the password may have made many such browsers, each with tries of its
/// own; a new password makes all of them strangers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownBrowser {
    /// Who was.
    user: UserId,
    /// It is a stranger once the user's epoch moves on from this, and so is one that was kept without an epoch.
    auth_epoch: i64,
    /// What its tries are counted by.
    pub(crate) id: String,
    at: Timestamp,
}

impl KnownBrowser {
    /// Whether the user of this row was logged in with it, as the account is now.
    pub(crate) fn belongs_to(&self, row: &UserRow) -> bool {
        (&self.user, self.auth_epoch) == (&row.id, row.auth_epoch)
    }
}

impl Auth {
    /// What a browser keeps that somebody logged in with just now.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn remember_browser(&self, login: &LoggedIn) -> Result<String, CoreError> {
        let (id, at) = (URL_SAFE_NO_PAD.encode(random::bytes::<12>()), self.clock.now());
        self.sign_cookie(
            KNOWN_BROWSER_PURPOSE,
            &KnownBrowser { user: login.user.clone(), auth_epoch: login.auth_epoch, id, at },
        )
        .await
    }

    /// The browser that kept `text`, if it is known.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn known_browser(&self, text: &str) -> Result<Option<KnownBrowser>, CoreError> {
        let known: Option<KnownBrowser> = self.verify_cookie(KNOWN_BROWSER_PURPOSE, text).await?;
        Ok(known.filter(|known| self.clock.now() < known.at.plus_millis(KNOWN_BROWSER_TTL_SECONDS * 1000)))
    }

    /// `what` as a text that can stand in a cookie, signed for `purpose`. Whoever has it reads it.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn sign_cookie(&self, purpose: &str, value: &(impl Serialize + Sync)) -> Result<String, CoreError> {
        let json =
            serde_json::to_vec(value).map_err(|error| CoreError::caused("cannot serialize the cookie value", error))?;
        let text = URL_SAFE_NO_PAD.encode(json);
        let signature = self.signer(purpose, &text).await?.finalize().into_bytes();
        Ok(format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    /// What such a text says; none for one that this console did not write for `purpose`.
    ///
    /// # Errors
    /// The storage failed.
    pub async fn verify_cookie<T: DeserializeOwned>(&self, purpose: &str, text: &str) -> Result<Option<T>, CoreError> {
        let Some((text, signature)) = text.split_once('.') else { return Ok(None) };
        let (Ok(json), Ok(signature)) = (URL_SAFE_NO_PAD.decode(text), URL_SAFE_NO_PAD.decode(signature)) else {
            return Ok(None);
        };
        let is_valid = self.signer(purpose, text).await?.verify_slice(&signature).is_ok();
        Ok(if is_valid { serde_json::from_slice(&json).ok() } else { None })
    }

    async fn signer(&self, purpose: &str, text: &str) -> Result<Hmac<Sha256>, CoreError> {
        let key = self.login.cookie_key.get_or_try_init(|| self.load_or_create_cookie_key()).await?;
        let signer = Hmac::<Sha256>::new_from_slice(key.expose_secret().as_bytes());
        let mut signer = signer.map_err(|error| CoreError::caused("cannot initialize the cookie signer", error))?;
        signer.update(purpose.as_bytes());
        signer.update(b".");
        signer.update(text.as_bytes());
        Ok(signer)
    }

    async fn load_or_create_cookie_key(&self) -> Result<SecretString, CoreError> {
        if let Some(key) = self.store.encrypted_setting(KEY_SETTING).await? {
            return Ok(key);
        }
        let mut tx = self.store.begin().await?;
        if let Some(key) = tx.encrypted_setting(KEY_SETTING).await? {
            return Ok(key);
        }
        let key = SecretString::from(hex::encode(random::bytes::<32>()));
        tx.set_encrypted_setting(KEY_SETTING, &key).await?;
        tx.commit().await?;
        Ok(key)
    }
}
