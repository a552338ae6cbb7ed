//! What the chosen source holds, and which version to propose because of it. Invariant: a version that a person chose
//! stays chosen; the answer for a source that was typed over meanwhile is dropped.

use crate::{components::host_choice::HostPicker, data::memo, rpc, wizards::SourceFields};
use leptos::{prelude::*, task::spawn_local};
use quorate_domain::{
    HostId,
    install::{BinarySource, check_download_url},
    packages::shared_releases,
    version::{OFFERED, Version, suggested_version},
};
use std::time::Duration;

/// How long a typed URL must rest before its server is asked.
const DEBOUNCE: Duration = Duration::from_millis(600);

/// What is known of the source.
#[derive(Clone, Copy)]
pub(super) struct VersionOffer {
    /// None until it is known, or when nobody could tell.
    available: RwSignal<Option<Vec<Version>>>,
    /// What all chosen hosts can install as packages; none while the source is another.
    packaged: Memo<Option<Vec<Version>>>,
    recommended: RwSignal<String>,
    generation: StoredValue<u32>,
}

impl VersionOffer {
    /// Follows the source and the chosen hosts; `version` goes along with the proposal while it is the proposed one.
    pub(super) fn track(source: SourceFields, picker: HostPicker, version: RwSignal<String>) -> Self {
        let uses_packages =
            move || source.source.with(|value| crate::wizards::parse_binary_source(value) == BinarySource::Package);
        let offer = Self {
            available: RwSignal::new(None),
            packaged: memo(move || uses_packages().then(|| common_package_versions(picker))),
            recommended: RwSignal::new(version.get_untracked()),
            generation: StoredValue::new(0),
        };
        Effect::new(move |_| {
            let url = source.download_url.get().trim().to_owned();
            match offer.packaged.get() {
                Some(releases) => {
                    offer.next_generation();
                    offer.set_available(Some(releases), version);
                }
                None => offer.query_source(url, version),
            }
        });
        offer
    }

    /// The versions to choose from; none when the hosts' package managers share none.
    pub(super) fn versions(self) -> Vec<Version> {
        self.packaged.get().unwrap_or_else(|| OFFERED.to_vec())
    }

    /// Whether `version` is the one to propose.
    pub(super) fn is_recommended(self, version: Version) -> bool {
        self.recommended.with(|recommended| *recommended == version.to_string())
    }

    /// Whether the source certainly does not hold `version`.
    pub(super) fn is_unavailable(self, version: Version) -> bool {
        self.available.with(|available| available.as_ref().is_some_and(|available| !available.contains(&version)))
    }

    /// The number of a new question, which makes answers to older ones void.
    fn next_generation(self) -> Option<u32> {
        self.generation.try_update_value(|generation| {
            *generation += 1;
            *generation
        })
    }

    /// What the source holds is known.
    fn set_available(self, available: Option<Vec<Version>>, version: RwSignal<String>) {
        if let Some(best) = available.as_deref().and_then(suggested_version) {
            let previous = self.recommended.get_untracked();
            if version.get_untracked() == previous {
                version.set(best.to_string());
            }
            self.recommended.set(best.to_string());
        }
        self.available.set(available);
    }

    fn query_source(self, url: String, version: RwSignal<String>) {
        let own_generation = self.next_generation();
        let is_current = move || own_generation.is_some() && self.generation.try_get_value() == own_generation;
        if !url.is_empty() && check_download_url(&url).is_err() {
            self.available.set(None);
            return;
        }
        let query = async move {
            let available = rpc::releases::available_versions(url).await.ok().filter(|available| !available.is_empty());
            if is_current() {
                self.set_available(available, version);
            }
        };
        set_timeout(
            move || {
                if is_current() {
                    spawn_local(query);
                }
            },
            DEBOUNCE,
        );
    }
}

/// What the package managers of all chosen hosts have.
fn common_package_versions(picker: HostPicker) -> Vec<Version> {
    picker.hosts.with(|hosts| {
        let packages = |id: &HostId| hosts.iter().find(|host| host.id == *id)?.facts.as_ref()?.packages.as_ref();
        picker.members.with(|members| shared_releases(members.iter().map(|member| packages(&member.host))))
    })
}
