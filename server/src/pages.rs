//! Serves the pages and server functions of `quorate-app`.
//!
//! Pages and server functions get the caller's identity only from the `RequestContext` that this module builds. A
//! page's scripts carry the nonce from its CSP header.

use crate::assets;
use crate::http::headers::CspNonce;
use crate::http::peer::client_address;
use crate::session::{SessionActor, SessionHandle};
use crate::state::AppState;
use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use http::StatusCode;
use leptos::config::LeptosOptions;
use leptos::context::{provide_context, use_context};
use leptos::nonce::Nonce;
use leptos_axum::{AxumRouteListing, LeptosRoutes, generate_route_list, render_app_async_with_context};
use quorate_app::session::{CookieSessionOps, RequestContext};
use quorate_app::{App, WasmPartFiles, shell};
use quorate_core::{AuthenticatedUser, KnownBrowser, PendingLogin};
use quorate_domain::{Problem, SessionId, Timestamp};
use std::sync::{Arc, OnceLock};

/// The router for pages and `/rpc`.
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

/// Provides the contexts for a page or server function. Runs after Leptos has provided the request parts.
fn provide_request_contexts(state: &AppState) {
    let Some(parts) = use_context::<http::request::Parts>() else { return };
    let extensions = &parts.extensions;
    if let Some(CspNonce(nonce)) = extensions.get::<CspNonce>() {
        provide_context(Nonce::from_value(nonce.as_str()));
    }
    provide_context(WasmPartFiles(assets::wasm_part_files));
    let Some(session) = SessionHandle::from_parts(&parts, state.console.clone()) else { return };
    quorate_app::session::provide(RequestContext {
        console: state.console.clone(),
        actor: extensions.get::<SessionActor>().and_then(|actor| actor.0.clone()),
        session: Arc::new(session),
        source: client_address(extensions),
    });
}

#[async_trait::async_trait]
impl CookieSessionOps for SessionHandle {
    async fn log_in(&self, user: AuthenticatedUser) -> Result<(), Problem> {
        self.start(user).await
    }

    async fn set_pending_login(&self, pending: PendingLogin) -> Result<(), Problem> {
        self.start_pending_login(pending).await
    }

    fn pending_login(&self) -> Option<PendingLogin> {
        SessionHandle::pending_login(self)
    }

    async fn sso_error(&self) -> Result<Option<Problem>, Problem> {
        SessionHandle::sso_error(self).await
    }

    async fn known_browser(&self) -> Result<Option<KnownBrowser>, Problem> {
        SessionHandle::known_browser(self).await
    }

    fn public_id(&self) -> Option<SessionId> {
        SessionHandle::public_id(self)
    }

    async fn log_out(&self) -> Result<(), Problem> {
        self.end().await
    }

    async fn set_reauthenticated(&self, until: Timestamp) -> Result<(), Problem> {
        self.record_reauthentication(until).await
    }
}
