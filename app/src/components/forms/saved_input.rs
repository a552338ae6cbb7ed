//! Keeps a wizard's input in the browser's history entry, so that Back and a reload restore it. A new visit starts empty.

use leptos::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The context in which fields save their values. It lists the fields that were restored.
#[derive(Clone, Copy, Default)]
pub(crate) struct SavedInput(StoredValue<Vec<String>>);

/// The JSON of each field, by name.
#[derive(Default, Serialize, Deserialize)]
struct Entry(BTreeMap<String, String>);

impl Entry {
    fn load() -> Option<Self> {
        serde_json::from_str(&window().history().ok()?.state().ok()?.as_string()?).ok()
    }

    fn store(&self) -> Option<()> {
        window().history().ok()?.replace_state(&serde_json::to_string(self).ok()?.into(), "").ok()
    }
}

/// Saves and restores the values that `accept` allows. Does nothing outside a wizard.
pub(crate) fn remember<T>(name: &str, value: RwSignal<T>, accept: impl Fn(&T) -> bool + Send + Sync + 'static)
where
    T: Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let Some(SavedInput(restored)) = use_context() else { return };
    let (name, accept) = (StoredValue::new(name.to_owned()), StoredValue::new(accept));
    let accepts = move |value: &T| accept.with_value(|accept| accept(value));

    let restore = move || {
        let name = name.try_get_value().filter(|name| restored.with_value(|names| !names.contains(name)))?;
        restored.update_value(|names| names.push(name.clone()));
        value.try_set(serde_json::from_str(Entry::load()?.0.get(&name)?).ok().filter(accepts)?)
    };
    Effect::new(move |previous: Option<()>| {
        let json = value.with(|value| serde_json::to_string(value).ok().filter(|_| accepts(value)));
        if previous.is_none() {
            // An input first adopts the state that it had before hydration.
            return set_timeout(move || drop(restore()), Duration::ZERO);
        }

        let mut entry = Entry::load().unwrap_or_default();
        entry.0.insert(name.get_value(), json.unwrap_or_default());
        entry.store();
    });
}
