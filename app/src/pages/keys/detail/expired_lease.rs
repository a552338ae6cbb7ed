//! Offers to recreate a key without a lease, after the server has refused because the key's lease is gone.

use crate::components::display::{Note, Tone};
use crate::components::forms::Button;
use crate::data::BoxedView;
use leptos::prelude::*;

pub(crate) fn expired_lease_note(error: Signal<Option<String>>, recreate: Callback<()>) -> AnyView {
    let note = move |error: String| {
        view! {
            <Note tone=Tone::Risk title="The key was not recreated" role="alert">
                <p>{error}</p>
                <p>"Without a lease, the key never expires."</p>
                <div class="form-actions"><Button label="Recreate without a lease" on_press=recreate/></div>
            </Note>
        }
        .boxed()
    };
    view! { {move || error.get().map(note)} }.into_any()
}
