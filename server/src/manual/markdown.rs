//! Renders a page of the manual, with the heading anchors of GitHub and with links that work on the console.

use pulldown_cmark::{Event, HeadingLevel, LinkType, Options, Parser, Tag, TagEnd, html};
use quorate_domain::manual;
use std::collections::HashMap;
use std::iter;

/// A rendered page.
#[derive(Default)]
pub(super) struct Page {
    pub title: String,
    /// The anchor and the text of each second-level heading.
    pub sections: Vec<(String, String)>,
    pub html: String,
}

enum LinkTarget {
    Url(String),
    /// A file of the repository that is outside `docs/`, and therefore not embedded.
    SourceFile(String),
}

/// Renders the page `name`, such as `internals/ssh`.
pub(super) fn render(name: &str, source: &str) -> Page {
    let mut page = Page { title: name.to_owned(), ..Page::default() };
    let events: Vec<Event> = Parser::new_ext(source, Options::ENABLE_TABLES).collect();
    let mut output = Vec::with_capacity(events.len());
    let mut anchor_counts = HashMap::new();
    // For each open link or image, the source file that it refers to. An image can be inside a link.
    let mut source_files = Vec::new();
    for (position, mut event) in events.iter().cloned().enumerate() {
        match &mut event {
            Event::Start(Tag::Heading { level, id, .. }) => {
                let text = heading_text(&events[position..]);
                let anchor = unique_anchor(&text, &mut anchor_counts);
                *id = Some(anchor.clone().into());
                match *level {
                    HeadingLevel::H1 => page.title = text,
                    HeadingLevel::H2 => page.sections.push((anchor, text)),
                    _ => {}
                }
            }
            Event::Start(Tag::Link { link_type, dest_url, .. } | Tag::Image { link_type, dest_url, .. }) => {
                match resolve_link(name, dest_url) {
                    // The renderer adds the scheme to an email address.
                    _ if *link_type == LinkType::Email => {}
                    LinkTarget::Url(url) => *dest_url = url.into(),
                    LinkTarget::SourceFile(path) => {
                        source_files.push(Some(path));
                        continue;
                    }
                }
                source_files.push(None);
            }
            Event::End(TagEnd::Link | TagEnd::Image) => {
                if let Some(path) = source_files.pop().flatten() {
                    let note = format!(r#" (source file <code class="manual-source">{}</code>)"#, escape(&path));
                    output.push(Event::InlineHtml(note.into()));
                    continue;
                }
            }
            Event::Start(Tag::Table(alignments)) => {
                // Alignment is rendered as an inline style, which the CSP forbids.
                alignments.clear();
                output.push(Event::Html(r#"<div class="table-scroll" tabindex="0">"#.into()));
            }
            Event::End(TagEnd::Table) => {
                output.extend([Event::End(TagEnd::Table), Event::Html("</div>".into())]);
                continue;
            }
            _ => {}
        }
        output.push(event);
    }
    html::push_html(&mut page.html, output.into_iter());
    page
}

/// Escapes `text` for use between HTML tags.
pub(super) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    html::push_html(&mut escaped, iter::once(Event::Text(text.into())));
    escaped
}

/// Returns the text of the heading that `events` start with.
fn heading_text(events: &[Event]) -> String {
    let mut heading = String::new();
    for event in events {
        match event {
            Event::Text(text) | Event::Code(text) => heading.push_str(text),
            Event::End(TagEnd::Heading(_)) => break,
            _ => {}
        }
    }
    heading
}

/// Returns GitHub's anchor for a heading: lowercase, without punctuation, and numbered if it repeats.
fn unique_anchor(heading: &str, counts: &mut HashMap<String, usize>) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
    let count = counts.entry(anchor.clone()).or_default();
    *count += 1;
    if *count == 1 { anchor } else { format!("{anchor}-{}", *count - 1) }
}

/// Resolves a link on the page `name`.
fn resolve_link(name: &str, link: &str) -> LinkTarget {
    let (relative, fragment) = link.split_at(link.find('#').unwrap_or(link.len()));
    if relative.is_empty() || relative.contains(':') {
        return LinkTarget::Url(link.to_owned());
    }
    let mut segments: Vec<&str> = iter::once("docs").chain(name.split('/')).collect();
    segments.pop();
    for segment in relative.split('/') {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    let path = segments.join("/");
    match path.strip_prefix("docs/") {
        Some(file) => LinkTarget::Url(manual::path(file.trim_end_matches(".md")) + fragment),
        None => LinkTarget::SourceFile(path),
    }
}
