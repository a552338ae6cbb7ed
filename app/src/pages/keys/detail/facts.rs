//! The selected key's name, metadata line and format badges.

use super::selected_key::SelectedKey;
use crate::components::display::{Icon, Tone, badge, copy_text};
use crate::components::layout::Toasts;
use crate::data::{BoxedView, memo};
use crate::format;
use leptos::prelude::*;
use quorate_domain::keys::{Key, KeyMeta, ValueFormat, ValueView};

/// The key's name with a copy button.
pub(crate) fn title(key: Key) -> AnyView {
    let toasts = Toasts::get();
    let copied = key.to_string();
    let name = key.label();
    view! {
        <div class="key-title">
            <h2><bdi><code>{name}</code></bdi></h2>
            <button type="button" class="button button-bare" on:click=move |_| copy_text(copied.clone(), toasts, "Key")>
                {Icon::Copy.view()}
                <span>"Copy"</span>
                <span class="sr-only">"the key"</span>
            </button>
        </div>
    }
    .boxed()
}

/// Renders the metadata line and the gzip and Kubernetes badges.
pub(crate) fn facts(selected: SelectedKey) -> AnyView {
    let text = memo(move || selected.meta().map(|meta| meta_text(&meta, selected.ttl())));
    let badges = memo(move || {
        let editing = selected.draft.with(Option::is_some);
        selected.view.with(|view| view.as_ref().map(|v| (gzip_label(v, editing), kubernetes_label(v))))
    });
    let badges = move || {
        let (gzip, object) = badges.get()?;
        let gzip = gzip.map(|text| badge(Tone::Info, text.into()));
        let object = object.map(|object| badge(Tone::Info, object));
        Some(view! { <p class="key-badges">{gzip}{object}</p> }.boxed())
    };
    view! {
        <p class="key-facts muted">{move || text.get()}</p>
        {move || badges()}
    }
    .boxed()
}

/// Formats a key's metadata, such as `mod rev 19 201 · create rev 12 · version 88 · 1.2 KiB`.
fn meta_text(meta: &KeyMeta, ttl: Option<i64>) -> String {
    let mut parts = vec![
        format!("mod rev {}", format::count(meta.mod_revision.0)),
        format!("create rev {}", format::count(meta.create_revision.0)),
        format!("version {}", format::count(meta.version.0)),
    ];
    parts.extend(meta.size.map(|size| format::bytes(size.0)));
    parts.extend(meta.lease.map(|lease| {
        let remaining = ttl.map_or_else(String::new, |remaining| match remaining {
            0 => " expires now".to_owned(),
            remaining => format!(" expires in {}", format_ttl(remaining)),
        });
        format!("lease {lease}{remaining}")
    }));
    parts.join(" · ")
}

/// Formats a TTL, such as `27 s`, `4 min 10 s` or `2 h 3 min`.
pub(crate) fn format_ttl(seconds: i64) -> String {
    match u64::try_from(seconds).unwrap_or_default() {
        seconds @ 0..=59 => format!("{seconds} s"),
        seconds => format::duration(seconds.saturating_mul(1000)),
    }
}

/// Returns the badge text for a gzip value. The editor always shows the compressed bytes, regardless of the selected
/// display format.
fn gzip_label(view: &ValueView, editing: bool) -> Option<&'static str> {
    let label = if editing || view.form == ValueFormat::Base64 { "gzip (compressed)" } else { "gzip (decompressed)" };
    view.gzip.then_some(label)
}

fn kubernetes_label(view: &ValueView) -> Option<String> {
    let object = view.kubernetes.as_ref()?;
    if object.encoding == "encrypted" {
        return Some("Encrypted by kube-apiserver".into());
    }
    let qualified_name =
        if object.namespace.is_empty() { object.name.clone() } else { format!("{}/{}", object.namespace, object.name) };
    let label = format!("Kubernetes {} {} {qualified_name}", object.api_version, object.kind);
    let label = label.split_whitespace().collect::<Vec<_>>().join(" ");
    Some(format!("{label} ({})", object.encoding))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::LeaseId;
    use quorate_domain::keys::KubernetesObject;

    #[test]
    fn formats_key_metadata_on_one_line() {
        let mut meta = sample::key_meta();
        assert_eq!(meta_text(&meta, None), "mod rev 5 · create rev 5 · version 1 · 10 B");
        meta.lease = Some(LeaseId(0x694d));
        meta.size = None;
        assert_eq!(meta_text(&meta, Some(27)), "mod rev 5 · create rev 5 · version 1 · lease 694d expires in 27 s");
        assert!(meta_text(&meta, Some(0)).ends_with("expires now"));
        assert_eq!(format_ttl(250), "4 min 10 s");
    }

    #[test]
    fn gzip_label_says_whether_the_value_is_shown_compressed_or_decompressed() {
        let mut view = sample::key_value("/a", "x");
        assert_eq!(gzip_label(&view, false), None);
        view.gzip = true;
        assert_eq!(gzip_label(&view, false), Some("gzip (decompressed)"));
        assert_eq!(gzip_label(&view, true), Some("gzip (compressed)"));
        view.form = ValueFormat::Base64;
        assert_eq!(gzip_label(&view, false), Some("gzip (compressed)"));
    }

    #[test]
    fn kubernetes_label_omits_missing_fields() {
        let mut view = sample::key_value("/registry/x", "");
        assert_eq!(kubernetes_label(&view), None);
        let mut object = KubernetesObject {
            api_version: "v1".into(),
            kind: "Secret".into(),
            namespace: "prod".into(),
            name: "db".into(),
            encoding: "protobuf".into(),
        };
        view.kubernetes = Some(object.clone());
        assert_eq!(kubernetes_label(&view).as_deref(), Some("Kubernetes v1 Secret prod/db (protobuf)"));
        object = KubernetesObject { api_version: String::new(), namespace: String::new(), ..object };
        view.kubernetes = Some(object);
        assert_eq!(kubernetes_label(&view).as_deref(), Some("Kubernetes Secret db (protobuf)"));
        view.kubernetes = view.kubernetes.map(|object| KubernetesObject { encoding: "encrypted".into(), ..object });
        assert_eq!(kubernetes_label(&view).as_deref(), Some("Encrypted by kube-apiserver"));
    }
}
