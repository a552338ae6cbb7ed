//! CSRF protection for the routes that accept the session cookie.
//!
//! Every request other than a plain page load must be same-origin. That includes server functions and the event stream,
//! whatever their method. `/api/v1` accepts no cookie and is exempt.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, Method, header};
use quorate_domain::{Problem, ProblemKind};

use crate::api::problem::ApiProblem;
use crate::sign_on;

/// Middleware that rejects cross-site requests.
pub async fn check(request: Request, next: Next) -> Response {
    let path = request.uri().path();
    if is_page_load(request.method(), path) || is_same_origin(request.headers()) {
        next.run(request).await
    } else {
        tracing::warn!(path, "rejected a cross-site request");
        let problem = Problem::new(ProblemKind::Forbidden, "Cross-site request rejected").with_detail(
            "If the request came from this site, configure the proxy to forward the Host, Origin and \
             Sec-Fetch-Site headers.",
        );
        ApiProblem(problem).into_response()
    }
}

/// Whether a request only displays a page, and may therefore come from another site.
///
/// A download is not a page load, because a cross-site link to a masked value would be audited as a reveal by the user
/// who follows the link. Starting reauthentication is not a page load either.
fn is_page_load(method: &Method, path: &str) -> bool {
    matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS)
        && !path.starts_with("/rpc/")
        && !path.starts_with("/transfers/")
        && path != "/events"
        && path != sign_on::REAUTH_PATH
}

/// Whether `Sec-Fetch-Site` and `Origin` show that the request is same-origin. Non-browser clients send neither header
/// and are allowed, because they cannot be tricked into sending a cookie.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?"));
    let site_ok = text("sec-fetch-site").is_none_or(|site| matches!(site, "same-origin" | "none"));
    let host = text(header::HOST.as_str()).unwrap_or_default();
    let origin_ok = text(header::ORIGIN.as_str()).is_none_or(|origin| {
        let authority = origin.strip_prefix("https://").or_else(|| origin.strip_prefix("http://"));
        authority.is_some_and(|authority| authority.eq_ignore_ascii_case(host))
    });
    site_ok && origin_ok
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_cross_site_links_to_pages_but_not_to_files() {
        assert!(is_page_load(&Method::GET, "/clusters/c-1/keys"));
        for path in ["/transfers/clusters/c-1/value", "/rpc/keys_page", "/events", "/login/oidc/again"] {
            assert!(!is_page_load(&Method::GET, path), "{path}");
        }
        assert!(!is_page_load(&Method::POST, "/login"));
    }

    fn same_origin(site: Option<&str>, origin: Option<&str>) -> bool {
        let mut headers = HeaderMap::new();
        headers.insert(header::HOST, "q.example".parse().expect("value"));
        if let Some(site) = site {
            headers.insert("sec-fetch-site", site.parse().expect("value"));
        }
        if let Some(origin) = origin {
            headers.insert(header::ORIGIN, origin.parse().expect("value"));
        }
        is_same_origin(&headers)
    }

    #[test]
    fn same_origin_check_fails_if_sec_fetch_site_or_origin_is_cross_origin() {
        assert!(same_origin(Some("same-origin"), Some("https://q.example")));
        assert!(same_origin(None, Some("http://Q.example")));
        assert!(same_origin(None, None));
        assert!(!same_origin(Some("cross-site"), None));
        assert!(!same_origin(Some("same-site"), Some("https://q.example")));
        assert!(!same_origin(Some("same-origin"), Some("https://evil.example")));
        assert!(!same_origin(None, Some("null")));
        assert!(!same_origin(None, Some("https://q.example.evil")));
    }
}
