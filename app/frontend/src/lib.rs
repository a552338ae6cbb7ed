//! The WebAssembly entry point. It only hydrates the server-rendered page; all logic is in `quorate-app`.

use wasm_bindgen::prelude::wasm_bindgen;

/// Called by the page's script when the wasm has loaded.
#[wasm_bindgen]
pub fn hydrate() {
    console_error_panic_hook::set_once();
    quorate_app::hydrate(mark_hydrated);
}

/// Sets `data-hydrated`, which tells scripts and browser tests that the page now handles clicks. The console itself
/// does not use the attribute.
fn mark_hydrated() {
    if let Some(root) = leptos::prelude::document().document_element() {
        let _ = root.set_attribute("data-hydrated", "");
    }
}
