//! Serves the manual from the files in `docs/`, which are embedded so that it is available without internet access.
//!
//! The pages are plain HTML without scripts, so no Markdown code reaches the WebAssembly bundle.

mod markdown;
#[cfg(test)]
mod tests;

use axum::extract::Path;
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::{Router, routing};
use http::{StatusCode, header};
use markdown::{Page, escape};
use quorate_domain::manual::{self, INDEX};
use rust_embed::RustEmbed;
use std::collections::BTreeMap;
use std::sync::LazyLock;

#[derive(RustEmbed)]
#[folder = "../docs"]
struct Docs;

/// The pages that a new user reads first, in that order.
const FIRST_PAGES: [&str; 5] = ["tutorial", "installation", "clusters", "backups", "troubleshooting"];

/// The rendered pages by name, such as `hosts` or `internals/ssh`.
static PAGES: LazyLock<BTreeMap<String, Page>> = LazyLock::new(|| {
    Docs::iter()
        .filter_map(|file| {
            let name = file.strip_suffix(".md")?;
            let source = Docs::get(&file)?.data;
            Some((name.to_owned(), markdown::render(name, &String::from_utf8_lossy(&source))))
        })
        .collect()
});

pub fn router() -> Router {
    Router::new()
        .route(INDEX, routing::get(index))
        .route(&manual::path(""), routing::get(|| async { Redirect::to(INDEX) }))
        .route(&manual::path("{*name}"), routing::get(page_or_image))
}

/// Lists every page with its sections: [`FIRST_PAGES`], the others by title, and the internals last.
async fn index() -> Html<String> {
    let mut pages: Vec<(&String, &Page)> = PAGES.iter().collect();
    let rank = |name: &str| FIRST_PAGES.iter().position(|first| *first == name).unwrap_or(FIRST_PAGES.len());
    pages.sort_by_key(|(name, page)| (name.contains('/'), rank(name), page.title.to_lowercase()));
    let mut content = String::from(r#"<h1>Manual</h1><div class="manual-index">"#);
    for (name, page) in pages {
        let (path, title) = (manual::path(name), escape(&page.title));
        let sections = section_links(&path, page, "manual-section");
        content += &format!(r#"<section><h2><a href="{path}">{title}</a></h2><ul>{sections}</ul></section>"#);
    }
    render_document("Manual", "", &(content + "</div>"))
}

async fn page_or_image(Path(name): Path<String>) -> Response {
    if let Some(page) = PAGES.get(name.trim_end_matches(".md")) {
        return render_document(&page.title, &section_links("", page, "rail-link"), &page.html).into_response();
    }
    if let Some(file) = Docs::get(&name) {
        let content_type = mime_guess::from_path(&name).first_or_octet_stream().to_string();
        return ([(header::CONTENT_TYPE, content_type)], file.data.into_owned()).into_response();
    }
    let content =
        format!(r#"<h1>Not found</h1><p>The manual has no such page. See the <a href="{INDEX}">index</a>.</p>"#);
    (StatusCode::NOT_FOUND, render_document("Not found", "", &content)).into_response()
}

/// Renders a list item for each section of the page at `path`.
fn section_links(path: &str, page: &Page, class: &str) -> String {
    let mut items = String::new();
    for (anchor, title) in &page.sections {
        items += &format!(r#"<li><a class="{class}" href="{path}#{anchor}">{}</a></li>"#, escape(title));
    }
    items
}

/// Wraps `content` in the console's layout. `sections` are the list items for the sidebar.
fn render_document(title: &str, sections: &str, content: &str) -> Html<String> {
    Html(format!(
        include_str!("manual/document.html"),
        title = escape(title),
        index = INDEX,
        sections = sections,
        content = content,
        version = env!("CARGO_PKG_VERSION"),
    ))
}
