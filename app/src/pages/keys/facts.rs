//! What is known of the chosen key besides its value: its name, its numbers, what is packed in it. Invariant: a line of words, whoever
//! reads it.

use super::detail::Opened;
use crate::{
    components::{
        badge::{Tone, badge},
        copy::copy_text,
        icon::Icon,
        toast::Toasts,
    },
    data::{Boxed, memo},
    format,
};
use leptos::prelude::*;
use quorate_domain::keys::{Form, Key, KeyMeta, ValueView};

/// The key's name, to be copied.
pub(super) fn title(key: Key) -> AnyView {
    let toasts = Toasts::get();
    let shown = key.to_string();
    let copied = shown.clone();
    view! {
        <div class="key-title">
            <h2><bdi><code>{shown}</code></bdi></h2>
            <button type="button" class="button button-bare" on:click=move |_| copy_text(copied.clone(), toasts, "Key")>
                {Icon::Copy.view()}
                <span>"Copy"</span>
                <span class="sr-only">"the key"</span>
            </button>
        </div>
    }
    .boxed()
}

/// `mod rev 19 201 · create 12 · version 88 · 1.2 KiB · lease 694d… 27 s`.
pub(super) fn facts(opened: Opened) -> AnyView {
    let words = memo(move || opened.meta().map(|meta| meta_words(&meta, opened.ttl())));
    let badges = memo(move || {
        let editing = opened.draft.with(Option::is_some);
        opened.view.with(|view| view.as_ref().map(|v| (gzip_words(v, editing), kubernetes_words(v))))
    });
    let badges = move || {
        let (gzip, object) = badges.get()?;
        let gzip = gzip.map(|words| badge(Tone::Info, words.into()));
        let object = object.map(|object| badge(Tone::Info, object));
        Some(view! { <p class="key-badges">{gzip}{object}</p> }.boxed())
    };
    view! {
        <p class="key-facts muted">{move || words.get()}</p>
        {move || badges()}
    }
    .boxed()
}

/// What is known of a key, in one line.
fn meta_words(meta: &KeyMeta, ttl: Option<i64>) -> String {
    let mut words = vec![
        format!("mod rev {}", format::count(meta.mod_revision.0)),
        format!("create rev {}", format::count(meta.create_revision.0)),
        format!("version {}", format::count(meta.version.0)),
    ];
    words.extend(meta.size.map(|size| format::bytes(size.0)));
    words.extend(meta.lease.map(|lease| {
        let left = ttl.map_or_else(String::new, |left| match left {
            0 => " expires now".to_owned(),
            left => format!(" expires in {}", ttl_words(left)),
        });
        format!("lease {lease}{left}")
    }));
    words.join(" · ")
}

/// `27 s`, `4 min 10 s`, `2 h 3 min`.
pub(super) fn ttl_words(seconds: i64) -> String {
    match u64::try_from(seconds).unwrap_or_default() {
        seconds @ 0..=59 => format!("{seconds} s"),
        seconds => format::duration(seconds.saturating_mul(1000)),
    }
}

/// The editor always shows the stored bytes, whatever the form of the view.
fn gzip_words(view: &ValueView, editing: bool) -> Option<&'static str> {
    let words = if editing || view.form == Form::Base64 { "gzip (compressed)" } else { "gzip (decompressed)" };
    view.gzip.then_some(words)
}

fn kubernetes_words(view: &ValueView) -> Option<String> {
    let object = view.kubernetes.as_ref()?;
    if object.encoding == "encrypted" {
        return Some("Encrypted by kube-apiserver".into());
    }
    let place =
        if object.namespace.is_empty() { object.name.clone() } else { format!("{}/{}", object.namespace, object.name) };
    let named = format!("Kubernetes {} {} {place}", object.api_version, object.kind);
    let named = named.split_whitespace().collect::<Vec<_>>().join(" ");
    Some(format!("{named} ({})", object.encoding))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;
    use quorate_domain::{LeaseId, keys::KubernetesObject};

    #[test]
    fn what_is_known_of_a_key_is_one_line() {
        let mut meta = sample::key_meta();
        assert_eq!(meta_words(&meta, None), "mod rev 5 · create rev 5 · version 1 · 10 B");
        meta.lease = Some(LeaseId(0x694d));
        meta.size = None;
        assert_eq!(meta_words(&meta, Some(27)), "mod rev 5 · create rev 5 · version 1 · lease 694d expires in 27 s");
        assert!(meta_words(&meta, Some(0)).ends_with("expires now"));
        assert_eq!(ttl_words(250), "4 min 10 s");
    }

    #[test]
    fn what_is_packed_is_told_as_it_is_shown() {
        let mut view = sample::key_value("/a", "x");
        assert_eq!(gzip_words(&view, false), None);
        view.gzip = true;
        assert_eq!(gzip_words(&view, false), Some("gzip (decompressed)"));
        assert_eq!(gzip_words(&view, true), Some("gzip (compressed)"));
        view.form = Form::Base64;
        assert_eq!(gzip_words(&view, false), Some("gzip (compressed)"));
    }

    #[test]
    fn a_kubernetes_object_is_named_as_far_as_it_says() {
        let mut view = sample::key_value("/registry/x", "");
        assert_eq!(kubernetes_words(&view), None);
        let mut object = KubernetesObject {
            api_version: "v1".into(),
            kind: "Secret".into(),
            namespace: "prod".into(),
            name: "db".into(),
            encoding: "protobuf".into(),
        };
        view.kubernetes = Some(object.clone());
        assert_eq!(kubernetes_words(&view).as_deref(), Some("Kubernetes v1 Secret prod/db (protobuf)"));
        object = KubernetesObject { api_version: String::new(), namespace: String::new(), ..object };
        view.kubernetes = Some(object);
        assert_eq!(kubernetes_words(&view).as_deref(), Some("Kubernetes Secret db (protobuf)"));
        view.kubernetes = view.kubernetes.map(|object| KubernetesObject { encoding: "encrypted".into(), ..object });
        assert_eq!(kubernetes_words(&view).as_deref(), Some("Encrypted by kube-apiserver"));
    }
}
