//! Shows a skeleton, an error or the content while a page's data loads.
//!
//! Each resource is read under one suspense boundary. The future is boxed so that all pages share one compiled
//! boundary, which keeps the wasm small. With `SsrMode::Async`, the initial HTML already contains the content.

use crate::components::display::problem_page;
use crate::data::{BoxedView, PageData, ViewLoader};
use crate::error::AppError;
use leptos::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Renders `content` when `data` has loaded, a skeleton until then, or an error page on failure.
pub(crate) fn load<T>(data: PageData<T>, content: impl Fn(T) -> AnyView + Send + Sync + 'static) -> AnyView
where
    T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
{
    suspense_boundary(data.view(content))
}

fn suspense_boundary(load_view: ViewLoader) -> AnyView {
    let content = move || {
        let content = load_view();
        Suspend::new(async move {
            // The server first polls this future once to find the resources that it reads, and discards the result.
            // Without the pause, it would build the whole page for that.
            #[cfg(feature = "ssr")]
            leptos::task::tick().await;
            content.await.unwrap_or_else(|AppError(problem)| problem_page(&problem))
        })
    };
    view! { <Transition fallback=skeleton>{content}</Transition> }.boxed()
}

/// Renders placeholder lines while data loads. The stylesheet delays their appearance by 150 ms.
fn skeleton() -> AnyView {
    view! {
        <div class="skeleton" aria-busy="true">
            <span class="sr-only">"Loading"</span>
            <div class="skeleton-line skeleton-head"></div>
            <div class="skeleton-line"></div>
            <div class="skeleton-line"></div>
            <div class="skeleton-line skeleton-short"></div>
        </div>
    }
    .boxed()
}
