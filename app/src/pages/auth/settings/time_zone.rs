//! The choice between the browser's time zone and UTC.

use crate::components::display::narrow_panel;
use crate::components::forms::Select;
use crate::zone;
use leptos::prelude::*;

const LOCAL: &str = "local";
const UTC: &str = "utc";

pub(super) fn panel() -> AnyView {
    // Only the browser knows the choice, so the field appears after hydration.
    let hydrated = RwSignal::new(false);
    Effect::new(move |_| hydrated.set(true));
    let content = move || if hydrated.get() { time_zone_select() } else { "Times are shown in UTC.".into_any() };
    narrow_panel("Display", view! { {move || content()} }.into_any())
}

fn time_zone_select() -> AnyView {
    let choice = RwSignal::new(if untrack(zone::is_local) { LOCAL } else { UTC }.to_owned());
    Effect::new(move |_| zone::select(choice.get() == LOCAL));
    let options = vec![(LOCAL.to_owned(), "Browser's time zone".to_owned()), (UTC.to_owned(), "UTC".to_owned())];
    view! {
        <Select
            label="Time zone"
            name="display_time_zone"
            value=choice
            options=options
            hint="Applies to this browser. Schedules keep their own time zone."
        />
    }
    .into_any()
}
