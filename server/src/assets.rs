//! Serves the embedded wasm, scripts and styles.
//!
//! The ETag is the content hash, and browsers revalidate on every use (`no-cache`), so an open tab never mixes two
//! releases. Lazily loaded wasm modules ("parts") have the hash in their file name and are cached without revalidation.

use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use rust_embed::{EmbeddedFile, RustEmbed};
use std::collections::HashMap;

#[derive(RustEmbed)]
#[folder = "$QUORATE_SITE"]
#[allow_missing = true]
struct EmbeddedSite;

/// Whether `path` is an embedded file.
pub fn is_asset(path: &str) -> bool {
    asset_key(path).is_some_and(|key| EmbeddedSite::get(key).is_some())
}

fn asset_key(path: &str) -> Option<&str> {
    // Leptos requests this file name if the app was compiled without `LEPTOS_OUTPUT_NAME`, as it is by `cargo install
    // --git`.
    if path == "/pkg/quorate_bg.wasm" {
        return Some("pkg/quorate.wasm");
    }
    path.strip_prefix('/').filter(|key| !key.is_empty() && !key.ends_with(".br") && !key.ends_with(".gz"))
}

/// Serves an embedded file, or returns `None` if there is no such file.
pub fn serve(method: &Method, path: &str, headers: &HeaderMap) -> Option<Response> {
    let key = asset_key(path)?;
    let uncompressed = EmbeddedSite::get(key)?;
    if !matches!(*method, Method::GET | Method::HEAD) {
        return Some(StatusCode::METHOD_NOT_ALLOWED.into_response());
    }
    let content_type = mime_guess::from_path(key).first_or_octet_stream();
    let (file, encoding) = select_encoding(key, uncompressed, headers);
    let tag = etag(&file, encoding);
    let client_tags = headers.get(header::IF_NONE_MATCH).and_then(|value| value.to_str().ok());
    let etag_matches = client_tags.is_some_and(|client_tags| {
        client_tags.split(',').any(|client_tag| client_tag.trim().trim_start_matches("W/") == tag)
    });
    let mut response = if etag_matches {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        let length = file.data.len();
        let mut response =
            if *method == Method::HEAD { ().into_response() } else { file.data.into_owned().into_response() };
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_LENGTH, HeaderValue::from(length));
        if let Ok(content_type) = HeaderValue::from_str(content_type.as_ref()) {
            headers.insert(header::CONTENT_TYPE, content_type);
        }
        if let Some(encoding) = encoding {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static(encoding));
        }
        response
    };
    let headers = response.headers_mut();
    let cache_control = if is_content_hashed(key) { "public, max-age=31536000, immutable" } else { "no-cache" };
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(cache_control));
    headers.insert(header::VARY, HeaderValue::from_static("accept-encoding"));
    if let Ok(tag) = HeaderValue::from_str(&tag) {
        headers.insert(header::ETAG, tag);
    }
    Some(response)
}

/// Whether a file is a lazily loaded wasm module with a content hash in its name: `pkg/NAME.HASH.wasm`.
fn is_content_hashed(key: &str) -> bool {
    let name = key.strip_prefix("pkg/").and_then(|name| name.strip_suffix(".wasm"));
    let hash = name.and_then(|name| name.rsplit_once('.')).map(|(_, hash)| hash);
    hash.is_some_and(|hash| hash.len() == 16 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Returns the files under `/pkg/` that the lazily loaded wasm module `part` needs, from the manifest that `app/bundle`
/// writes. Empty if the wasm bundle was not split.
pub fn wasm_part_files(part: &str) -> Vec<String> {
    let manifest = EmbeddedSite::get("pkg/parts.json").and_then(|manifest| serde_json::from_slice(&manifest.data).ok());
    manifest.and_then(|mut manifest: HashMap<String, Vec<String>>| manifest.remove(part)).unwrap_or_default()
}

fn select_encoding(key: &str, uncompressed: EmbeddedFile, headers: &HeaderMap) -> (EmbeddedFile, Option<&'static str>) {
    let accepted = headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    for (encoding, suffix) in [("br", "br"), ("gzip", "gz")] {
        if accepts_encoding(accepted, encoding)
            && let Some(file) = EmbeddedSite::get(&format!("{key}.{suffix}"))
        {
            return (file, Some(encoding));
        }
    }
    (uncompressed, None)
}

/// Whether `Accept-Encoding` names `encoding` and does not refuse it with `q=0`.
fn accepts_encoding(header: &str, encoding: &str) -> bool {
    header.split(',').any(|part| {
        let (name, weight) = part.split_once(';').map_or((part, ""), |(name, weight)| (name, weight));
        let refused = weight.trim().strip_prefix("q=").and_then(|q| q.parse::<f32>().ok()).is_some_and(|q| q <= 0.0);
        name.trim().eq_ignore_ascii_case(encoding) && !refused
    })
}

fn etag(file: &EmbeddedFile, encoding: Option<&str>) -> String {
    let hash: String = file.metadata.sha256_hash().iter().take(16).map(|byte| format!("{byte:02x}")).collect();
    format!("\"{hash}{}\"", encoding.map_or(String::new(), |encoding| format!("-{encoding}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accept_encoding_allows_only_listed_encodings_with_a_nonzero_weight() {
        assert!(accepts_encoding("gzip, deflate, br", "br") && accepts_encoding("br;q=0.5", "br"));
        assert!(
            !accepts_encoding("gzip, deflate", "br")
                && !accepts_encoding("br;q=0, gzip", "br")
                && !accepts_encoding("", "gzip")
        );
    }

    #[test]
    fn only_split_wasm_files_with_a_full_hash_in_the_name_count_as_content_hashed() {
        assert!(is_content_hashed("pkg/split_keys.0123456789abcdef.wasm"));
        for key in
            ["pkg/quorate.wasm", "pkg/quorate_parts.js", "pkg/split_keys.01234567.wasm", "x.0123456789abcdef.wasm"]
        {
            assert!(!is_content_hashed(key), "{key}");
        }
    }

    #[test]
    fn compressed_asset_cannot_be_requested_by_its_own_path() {
        assert_eq!(asset_key("/pkg/quorate.wasm"), Some("pkg/quorate.wasm"));
        assert_eq!((asset_key("/pkg/quorate.wasm.br"), asset_key("/")), (None, None));
    }
}
