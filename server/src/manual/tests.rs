use super::{Docs, PAGES, markdown};
use quorate_domain::manual;
use quorate_domain::monitoring::findings::FindingCode;
use quorate_domain::monitoring::readiness::StepCode;
use quorate_domain::operations::OperationKind;
use quorate_domain::operations::plan::CheckKind;
use std::path::Path;

/// Whether the manual has `section`: a page with an optional anchor, or an image.
fn exists(section: &str) -> bool {
    match section.split_once('#') {
        Some((name, anchor)) => PAGES.get(name).is_some_and(|page| page.html.contains(&format!(" id=\"{anchor}\""))),
        None => PAGES.contains_key(section) || Docs::get(section).is_some(),
    }
}

/// Returns each text in `html` that is between `start` and `end`.
fn substrings_between<'a>(html: &'a str, start: &str, end: char) -> Vec<&'a str> {
    html.split(start).skip(1).map(|rest| rest.split_once(end).unwrap().0).collect()
}

#[test]
fn all_findings_operations_and_checks_link_to_existing_manual_sections() {
    let mut sections = vec![manual::section_for_check("unknown", None)];
    sections.extend(FindingCode::ALL.iter().copied().map(FindingCode::manual_section));
    sections.extend(OperationKind::ALL.iter().copied().map(manual::section_for_operation));
    sections.extend(StepCode::ALL.map(StepCode::manual_section));
    sections.extend(CheckKind::ALL.iter().filter_map(|kind| kind.manual_section()));
    sections.retain(|section| !exists(section));
    assert!(sections.is_empty(), "missing from docs/: {sections:?}");
}

#[test]
fn every_link_and_image_in_the_manual_resolves() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut links = Vec::new();
    for (name, page) in PAGES.iter() {
        for section in substrings_between(&page.html, "<a href=\"/manual/", '"') {
            links.push((name, section, exists(section)));
        }
        for anchor in substrings_between(&page.html, "<a href=\"#", '"') {
            links.push((name, anchor, exists(&format!("{name}#{anchor}"))));
        }
        // The CSP blocks images from other sites.
        for image in substrings_between(&page.html, "<img src=\"", '"') {
            links.push((name, image, image.strip_prefix("/manual/").is_some_and(exists)));
        }
        for file in substrings_between(&page.html, "<code class=\"manual-source\">", '<') {
            links.push((name, file, repository.join(file).exists()));
        }
    }
    assert!(links.len() > 100, "only {} links were found", links.len());
    links.retain(|(_, _, resolves)| !resolves);
    assert!(links.is_empty(), "broken links: {links:?}");
}

#[test]
fn headings_have_the_same_anchors_as_on_github() {
    let page =
        markdown::render("a", "# A & B\n## The console's `ssh_config`\n## /etc/hosts\n## k3s, RKE2\n## /etc/hosts");
    assert_eq!(page.title, "A & B");
    let anchors: Vec<&str> = page.sections.iter().map(|(anchor, _)| anchor.as_str()).collect();
    assert_eq!(anchors, ["the-consoles-ssh_config", "etchosts", "k3s-rke2", "etchosts-1"]);
    assert!(page.html.starts_with("<h1 id=\"a--b\">A &amp; B</h1>"), "{}", page.html);
}

#[test]
fn links_are_rewritten_for_the_console() {
    for (source, expected) in [
        ("[a](keys.md)", r#"<a href="/manual/internals/keys">a</a>"#),
        ("[a](../hosts.md#ssh-keys)", r#"<a href="/manual/hosts#ssh-keys">a</a>"#),
        ("[a](#trust)", r##"<a href="#trust">a</a>"##),
        ("[a](https://etcd.io/a.md)", r#"<a href="https://etcd.io/a.md">a</a>"#),
        ("<a@example.org>", r#"<a href="mailto:a@example.org">a@example.org</a>"#),
        ("![a](../images/a.png)", r#"<img src="/manual/images/a.png" alt="a" />"#),
        ("[a](../../server/build.rs#L1)", r#"a (source file <code class="manual-source">server/build.rs</code>)"#),
    ] {
        assert_eq!(markdown::render("internals/ssh", source).html, format!("<p>{expected}</p>\n"));
    }
}

#[test]
fn an_aligned_table_has_no_inline_style() {
    let html = markdown::render("a", "| A |\n|--:|\n| 1 |").html;
    assert!(html.contains("<td>1</td>") && !html.contains("style="), "{html}");
}
