//! Serves the pages of `quorate-app`. A page's scripts carry the nonce from its CSP header.

use crate::assets;
use crate::http::headers::CspNonce;
use crate::rpc::RequestContext;
use crate::state::AppState;
use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use http::StatusCode;
use leptos::config::LeptosOptions;
use leptos::context::{provide_context, use_context};
use leptos::nonce::Nonce;
use leptos_axum::{AxumRouteListing, LeptosRoutes, generate_route_list, render_app_async_with_context};
use quorate_app::rpc::Backend;
use quorate_app::{App, WasmPartFiles, shell};
use std::sync::{Arc, OnceLock};

pub fn router(state: &AppState) -> Router {
    let options = LeptosOptions::builder().output_name("quorate").site_root("target/site").site_pkg_dir("pkg").build();
    let context = {
        let state = state.clone();
        move || provide_request_contexts(&state)
    };
    let page = {
        let options = options.clone();
        move || shell(options.clone())
    };
    let render_fallback = render_app_async_with_context(context.clone(), page.clone());
    Router::<LeptosOptions>::new()
        .leptos_routes_with_context(&options, routes(), context, page)
        .fallback(move |request: Request| {
            let rendered = render_fallback(request);
            async move { with_not_found_status(rendered.await) }
        })
        .with_state(options)
}

/// Returns the app's routes. Generating them temporarily sets a process-wide flag, so it must happen once, before
/// anything is rendered.
fn routes() -> Vec<AxumRouteListing> {
    static ROUTES: OnceLock<Vec<AxumRouteListing>> = OnceLock::new();
    ROUTES.get_or_init(|| generate_route_list(App)).clone()
}

fn with_not_found_status(mut response: Response) -> Response {
    if response.status() == StatusCode::OK {
        *response.status_mut() = StatusCode::NOT_FOUND;
    }
    response
}

/// Provides the contexts for a page. Runs after Leptos has provided the request parts.
fn provide_request_contexts(state: &AppState) {
    let Some(parts) = use_context::<http::request::Parts>() else { return };
    let extensions = &parts.extensions;
    if let Some(CspNonce(nonce)) = extensions.get::<CspNonce>() {
        provide_context(Nonce::from_value(nonce.as_str()));
    }
    provide_context(WasmPartFiles(assets::wasm_part_files));
    if let Some(context) = RequestContext::new(state, &parts) {
        provide_context::<Arc<dyn Backend>>(Arc::new(context));
    }
}
