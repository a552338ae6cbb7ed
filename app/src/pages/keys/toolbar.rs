//! The toolbar above the key list, with the search and the actions, and the line below it, with the index state and the
//! listing options.

pub(super) mod bulk_menu;
mod export;
mod new_key;
mod recent_changes;
pub(super) mod saved_files;
mod settings;
mod sizes;

use super::browser::KeyBrowser;
use super::search::SearchState;
use crate::components::forms::{Button, ButtonVariant};
use crate::components::layout::MenuAction;
use crate::data::{BoxedView, memo};
use crate::format;
use bulk_menu::BulkMenu;
use leptos::prelude::*;
use quorate_domain::keys::{IndexPhase, IndexState, Key, Source};

pub(super) fn toolbar(browser: KeyBrowser, search: SearchState, bulk_menu: BulkMenu) -> AnyView {
    let [new_key_open, recent_changes_open, settings_open] = [false; 3].map(RwSignal::new);
    let open_dialog = |dialog: RwSignal<bool>| Callback::new(move |()| dialog.set(true));
    let permissions = browser.permissions;
    let new_key = permissions.can_write.then(|| {
        view! { <Button label="New key" variant=ButtonVariant::Primary on_press=open_dialog(new_key_open)/> }.into_any()
    });

    let entries = [
        permissions.can_write.then(|| ("Recent changes…", MenuAction::Run(open_dialog(recent_changes_open)))),
        permissions.can_manage.then(|| ("Settings…", MenuAction::Run(open_dialog(settings_open)))),
    ];
    view! {
        <div class="keys-tools">
            {search.form()}
            <div class="page-actions">{new_key}{bulk_menu.menu(entries.into_iter().flatten().collect())}</div>
        </div>
        {new_key::dialog(browser, new_key_open)}
        {recent_changes::dialog(browser, recent_changes_open)}
        {export::dialog(browser, bulk_menu.export_open)}
        {saved_files::dialog(browser, bulk_menu.saved_files_open)}
        {permissions.can_manage.then(|| settings::dialog(browser, settings_open))}
    }
    .boxed()
}

pub(super) fn footer(browser: KeyBrowser) -> AnyView {
    let status = memo(move || {
        let keys = browser.tree.with(super::tree::Tree::total_keys);
        browser.index.with(|index| index_status_text(index, browser.source.get(), keys))
    });
    let progress = memo(move || {
        browser.index.with(|index| {
            let building = index.phase == IndexPhase::Building && index.expected.0 > 0;
            building.then(|| (index.keys.0, index.expected.0.max(index.keys.0)))
        })
    });
    let bar = move || {
        progress.get().map(|(value, max)| {
            view! { <progress value=value.to_string() max=max.to_string() aria-label="Keys indexed"></progress> }
                .boxed()
        })
    };
    let note = move || {
        let note = browser.note.get();
        (!note.is_empty()).then(|| view! { <p class="muted">{note}</p> })
    };
    view! {
        <div class="keys-state">
            <div>
                <p role="status">{move || status.get()}</p>
                {move || bar()}
                {move || note()}
            </div>
            {listing_options(browser)}
        </div>
    }
    .boxed()
}

/// The listing options: separator, flat list and sort order.
fn listing_options(browser: KeyBrowser) -> AnyView {
    let location = browser.location;
    let toggle = move |label: &'static str, is_pressed: Signal<bool>, on_press: Callback<()>| {
        view! {
            <button type="button" class="button button-bare" aria-pressed=move || is_pressed.get().to_string() on:click=move |_| { on_press.try_run(()); }>
                {label}
            </button>
        }
        .boxed()
    };
    let flat = Signal::derive(move || location.with(|location| location.flat));
    let descending = Signal::derive(move || location.with(|location| location.descending));
    let toggle_flat = Callback::new(move |()| browser.change_listing(|location| location.flat = !location.flat));
    let toggle_order =
        Callback::new(move |()| browser.change_listing(|location| location.descending = !location.descending));
    let refresh = Callback::new(move |()| browser.reload());
    let set_separator = move |text: String| {
        if let Some(separator) = text.parse::<Key>().ok().filter(|key| !key.is_empty()) {
            browser.change_listing(|location| location.separator = separator);
        }
    };
    // Only the index supports descending order.
    let can_reverse = move || browser.source.get() == Some(Source::Index) || descending.get();
    view! {
        <div class="keys-listing">
            <label class="keys-separator">
                "Separator "
                <input
                    type="text"
                    name="separator"
                    autocomplete="off"
                    spellcheck="false"
                    maxlength="16"
                    prop:value=move || location.with(|location| location.separator.to_string())
                    on:change=move |event| set_separator(event_target_value(&event))
                />
            </label>
            {toggle("Flat list", flat, toggle_flat)}
            {move || can_reverse().then(|| toggle("Z to A", descending, toggle_order))}
            <button type="button" class="button button-bare" on:click=move |_| { refresh.try_run(()); }>
                "Refresh"
            </button>
        </div>
    }
    .boxed()
}

/// Formats the status line, such as `1 002 341 keys · key index up to date · rev 19 204`.
fn index_status_text(index: &IndexState, source: Option<Source>, listed_keys: Option<u64>) -> String {
    let is_index_built = matches!(index.phase, IndexPhase::Live | IndexPhase::Behind);
    let keys = if is_index_built { Some(index.keys.0) } else { listed_keys };
    let keys = keys.map(|keys| if keys == 1 { "1 key".to_owned() } else { format!("{} keys", format::count(keys)) });
    let revision = (is_index_built && index.revision.0 > 0).then(|| format!("rev {}", format::count(index.revision.0)));
    let with_reason =
        |text: &str| if index.reason.is_empty() { text.to_owned() } else { format!("{text} ({})", index.reason) };
    let state = match index.phase {
        IndexPhase::Live => with_reason("key index up to date"),
        IndexPhase::Behind => with_reason("key index catching up"),
        IndexPhase::Building if index.expected.0 > 0 => format!(
            "building key index: {} of {}",
            format::count(index.keys.0),
            format::count(index.expected.0.max(index.keys.0))
        ),
        IndexPhase::Building => "building key index".to_owned(),
        IndexPhase::TooLarge => with_reason("too large for the key index: reading directly from etcd"),
        IndexPhase::Off if source == Some(Source::Etcd) => with_reason("reading directly from etcd"),
        IndexPhase::Off => with_reason("no key index"),
    };
    [keys, Some(state), revision].into_iter().flatten().collect::<Vec<_>>().join(" · ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_domain::json_u64::JsonU64;

    #[test]
    fn key_index_status_distinguishes_up_to_date_catching_up_building_and_too_large() {
        let mut index = IndexState {
            phase: IndexPhase::Live,
            keys: JsonU64(1_002_341),
            revision: JsonU64(19_204),
            ..IndexState::default()
        };
        let status = |index: &IndexState, listed_keys| {
            index_status_text(index, Some(Source::Etcd), listed_keys).replace('\u{202f}', " ")
        };
        assert_eq!(status(&index, None), "1 002 341 keys · key index up to date · rev 19 204");
        index.phase = IndexPhase::Behind;
        index.reason = "no member is reachable".into();
        assert!(status(&index, None).contains("key index catching up (no member is reachable)"));
        index = IndexState {
            phase: IndexPhase::Building,
            keys: JsonU64(10),
            expected: JsonU64(40),
            ..IndexState::default()
        };
        assert_eq!(status(&index, Some(40)), "40 keys · building key index: 10 of 40");
        index.phase = IndexPhase::TooLarge;
        assert_eq!(status(&index, None), "too large for the key index: reading directly from etcd");
        assert_eq!(status(&IndexState::default(), Some(1)), "1 key · reading directly from etcd");
    }
}
