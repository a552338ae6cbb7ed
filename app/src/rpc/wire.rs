//! The protocol of calls: JSON over POST in both directions, with a `Problem` as the error body. Native form posts are
//! also accepted, so that login works without wasm.

#[cfg(not(feature = "ssr"))]
mod browser;
#[cfg(feature = "ssr")]
mod server;
#[cfg(feature = "ssr")]
mod work;

#[cfg(not(feature = "ssr"))]
pub(super) use browser::post;
#[cfg(not(feature = "ssr"))]
pub(crate) use browser::{track_input, track_session};
#[cfg(feature = "ssr")]
pub use server::{Endpoint, RequestBody};
#[cfg(feature = "ssr")]
pub(super) use server::{backend, encode};
#[cfg(feature = "ssr")]
pub use work::Work;

use crate::error::AppError;
use leptos::server_fn::error::{FromServerFnError, ServerFnErrorErr};
use serde::de::DeserializeOwned;

/// Declares calls, as `role fn name(arguments) -> Output;`. The endpoint is `/rpc/name`. The role is `anyone`, or the
/// lowest role that the server accepts. A test compares it with the server's permit. A call that needs other
/// limits than the ordinary ones names its `Work` after the output: `-> Output as KeyFileScan;`.
///
/// Each call becomes an async function for pages, a method of the trait `Calls` for the server, and an [`Endpoint`].
/// All serialization is compiled here, so that a change in the server does not compile it again.
macro_rules! calls {
    (@path $name:ident) => { concat!("/rpc/", stringify!($name)) };
    (@work) => { super::Work::Ordinary };
    (@work $work:ident) => { super::Work::$work };
    ($(
        $(#[$doc:meta])*
        $role:ident fn $name:ident($($(#[$serde:meta])* $arg:ident: $type:ty),* $(,)?) -> $output:ty $(as $work:ident)?;
    )*) => {
        $(
            $(#[$doc])*
            #[cfg(not(feature = "ssr"))]
            pub async fn $name($($arg: $type),*) -> Result<$output, crate::error::AppError> {
                #[derive(serde::Serialize)]
                struct Input { $($arg: $type),* }

                let body = serde_json::to_string(&Input { $($arg),* });
                let (ok, text) = super::wire::post(calls!(@path $name), stringify!($role), body).await?;
                super::decode_response(ok, &text)
            }

            $(#[$doc])*
            #[cfg(feature = "ssr")]
            pub async fn $name($($arg: $type),*) -> Result<$output, crate::error::AppError> {
                let backend = super::wire::backend()?;
                Ok(Calls::$name(&*backend, $($arg),*).await?)
            }
        )*

        #[cfg(feature = "ssr")]
        #[async_trait::async_trait]
        pub trait Calls {
            $(
                $(#[$doc])*
                async fn $name(&self, $($arg: $type),*) -> Result<$output, quorate_domain::Problem>;
            )*
        }

        #[cfg(feature = "ssr")]
        pub(super) static ENDPOINTS: &[super::Endpoint] = &[$(
            super::Endpoint {
                path: calls!(@path $name),
                role: stringify!($role),
                work: calls!(@work $($work)?),
                arguments: &[$((stringify!($arg), stringify!($type))),*],
                start: |backend, body| {
                    #[derive(serde::Deserialize)]
                    struct Input { $($(#[$serde])* $arg: $type),* }

                    let Input { $($arg),* } = body.decode()?;
                    Some(super::wire::encode(Calls::$name(backend, $($arg),*)))
                },
            },
        )*];
    };
}

pub(super) use calls;

/// The error for a response that this page cannot decode.
pub(crate) fn decode_error() -> AppError {
    AppError::from_server_fn_error(ServerFnErrorErr::Deserialization(String::new()))
}

/// The error for a request that got no response.
pub(crate) fn network_error() -> AppError {
    AppError::from_server_fn_error(ServerFnErrorErr::Request(String::new()))
}

/// Decodes a response body as `T` if `ok` is true, and as a `Problem` otherwise.
pub(crate) fn decode_response<T: DeserializeOwned>(ok: bool, text: &str) -> Result<T, AppError> {
    if ok {
        serde_json::from_str(text).map_err(|_| decode_error())
    } else {
        Err(serde_json::from_str(text).unwrap_or_else(|_| decode_error()))
    }
}
