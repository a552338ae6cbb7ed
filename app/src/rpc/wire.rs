//! The protocol of server functions: JSON over POST in both directions, with a `Problem` as the error body. Native form
//! posts are also accepted, so that login works without wasm.
//!
//! Only argument serialization and response deserialization are generic. Leptos' `Http` protocol is compiled for each
//! function, at 4 KiB of wasm apiece.

use crate::error::AppError;
use crate::json;
use leptos::prelude::window;
use leptos::server_fn::client::Client;
use leptos::server_fn::codec::{Json, PostUrl};
use leptos::server_fn::error::{FromServerFnError, ServerFnErrorErr};
use leptos::server_fn::request::Req;
use leptos::server_fn::server::Server;
use leptos::server_fn::{Http, Protocol};
use send_wrapper::SendWrapper;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::future::Future;
use std::pin::Pin;
use wasm_bindgen::{JsCast, JsValue};
use wasm_bindgen_futures::JsFuture;

pub(crate) struct Wire;

type ResponseFuture = Pin<Box<dyn Future<Output = Result<Value, AppError>> + Send>>;

impl<I, O, C, S> Protocol<I, O, C, S, AppError> for Wire
where
    I: Serialize + Send,
    O: DeserializeOwned + Send,
    C: Client<AppError>,
    S: Server<AppError>,
    S::Request: Req<AppError, AppError, AppError> + Send,
    Http<Json, Json>: Protocol<I, O, C, S, AppError>,
    Http<PostUrl, Json>: Protocol<I, O, C, S, AppError>,
{
    const METHOD: http::Method = http::Method::POST;

    async fn run_server<F, Fut>(request: S::Request, server_fn: F) -> Result<S::Response, AppError>
    where
        F: Fn(I) -> Fut + Send,
        Fut: Future<Output = Result<O, AppError>> + Send,
    {
        let is_form = request.to_content_type().is_some_and(|kind| kind.contains("x-www-form-urlencoded"));
        if is_form {
            <Http<PostUrl, Json> as Protocol<I, O, C, S, AppError>>::run_server(request, server_fn).await
        } else {
            <Http<Json, Json> as Protocol<I, O, C, S, AppError>>::run_server(request, server_fn).await
        }
    }

    async fn run_client(path: &str, input: I) -> Result<O, AppError> {
        let body = serde_json::to_string(&input)
            .map_err(|error| to_app_error(ServerFnErrorErr::Serialization(error.to_string())))?;
        let response = post(path.to_owned(), body).await?;
        json::from_value(response).ok_or_else(decode_error)
    }
}

fn to_app_error(error: ServerFnErrorErr) -> AppError {
    AppError::from_server_fn_error(error)
}

/// The error for a response that this page cannot decode.
pub(crate) fn decode_error() -> AppError {
    to_app_error(ServerFnErrorErr::Deserialization(String::new()))
}

/// The error for a request that got no response.
pub(crate) fn network_error() -> AppError {
    to_app_error(ServerFnErrorErr::Request(String::new()))
}

/// Decodes a response body as `T` if `ok` is true, and as a `Problem` otherwise.
pub(crate) fn decode_response<T: DeserializeOwned>(ok: bool, text: &str) -> Result<T, AppError> {
    json::from_value(parse_response(ok, text)?).ok_or_else(decode_error)
}

fn parse_response(ok: bool, text: &str) -> Result<Value, AppError> {
    let value = json::parse(text).ok_or_else(decode_error)?;
    if ok { Ok(value) } else { Err(AppError(json::from_value(value).ok_or_else(decode_error)?)) }
}

/// Sends a request and parses the response as JSON.
fn post(path: String, body: String) -> ResponseFuture {
    Box::pin(SendWrapper::new(async move {
        let to_network_error = |_: JsValue| network_error();
        let init = web_sys::RequestInit::new();
        init.set_method("POST");
        init.set_body(&body.into());
        let headers = web_sys::Headers::new().map_err(to_network_error)?;
        headers.set("content-type", "application/json").map_err(to_network_error)?;
        init.set_headers(&headers);
        let response =
            JsFuture::from(window().fetch_with_str_and_init(&path, &init)).await.map_err(to_network_error)?;
        let response: web_sys::Response = response.dyn_into().map_err(to_network_error)?;
        let text = JsFuture::from(response.text().map_err(to_network_error)?).await.map_err(to_network_error)?;
        parse_response(response.ok(), &text.as_string().ok_or_else(decode_error)?)
    }))
}
