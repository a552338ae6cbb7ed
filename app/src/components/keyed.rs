//! Keyed lists whose items keep their DOM nodes.
//!
//! Items are type-erased so that `For` is compiled only once. Each instantiation would add 8 KiB of wasm.

use leptos::prelude::*;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

/// The hash of a key, and the function that renders its item.
type KeyedItem = (u64, Arc<dyn Fn() -> AnyView + Send + Sync>);

/// Renders each item with `view`. Only items with new keys are rendered on an update.
pub(crate) fn keyed<T: Send + Sync + 'static, K: Hash>(
    items: impl Fn() -> Vec<T> + Send + Sync + 'static,
    key: impl Fn(&T) -> K + Send + Sync + 'static,
    view: impl Fn(&T) -> AnyView + Send + Sync + 'static,
) -> AnyView {
    let view = Arc::new(view);
    keyed_list(Arc::new(move || {
        let item = |item: T| -> KeyedItem {
            let view = Arc::clone(&view);
            (BuildHasherDefault::<DefaultHasher>::new().hash_one(key(&item)), Arc::new(move || view(&item)))
        };
        items().into_iter().map(item).collect()
    }))
}

fn keyed_list(items: Arc<dyn Fn() -> Vec<KeyedItem> + Send + Sync>) -> AnyView {
    view! { <For each=move || items() key=|(key, _)| *key children=|(_, render)| render()/> }.into_any()
}
