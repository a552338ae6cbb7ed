//! Tracks the etcd versions that the selected binary source provides, and recommends a version.
//!
//! A version that the user selected stays selected. Responses for an earlier source are discarded.

use crate::components::hosts::host_choice::HostPicker;
use crate::data::memo;
use crate::rpc;
use crate::wizards::BinarySourceFields;
use leptos::prelude::*;
use leptos::task::spawn_local;
use quorate_domain::HostId;
use quorate_domain::etcd::version::{OFFERED_VERSIONS, Version, suggested_version};
use quorate_domain::operations::install::{BinarySource, check_download_url};
use std::time::Duration;

/// The delay between the last edit of the download URL and the query for available versions.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(600);

#[derive(Clone, Copy)]
pub(super) struct InstallableVersions {
    /// The versions that the source provides. `None` until that is known, or if the query failed.
    available: RwSignal<Option<Vec<Version>>>,
    /// The versions that all selected hosts have, or can install as packages. `None` for a download.
    host_versions: Memo<Option<Vec<Version>>>,
    recommended: RwSignal<String>,
    generation: StoredValue<u32>,
    /// The etcd version of the snapshot to restore.
    restored: Option<Version>,
}

impl InstallableVersions {
    /// Tracks the source and the selected hosts. `version` follows the recommendation until the user changes it.
    pub(super) fn track(
        source: BinarySourceFields,
        picker: HostPicker,
        version: RwSignal<String>,
        restored: Option<Version>,
    ) -> Self {
        let offer = Self {
            available: RwSignal::new(None),
            host_versions: memo(move || {
                host_versions(&crate::wizards::parse_binary_source(&source.source.read()), picker)
            }),
            restored,
            recommended: RwSignal::new(version.get_untracked()),
            generation: StoredValue::new(0),
        };
        Effect::new(move |_| {
            let url = source.download_url.get().trim().to_owned();
            match offer.host_versions.get() {
                Some(releases) => {
                    offer.next_generation();
                    offer.set_available_versions(Some(releases), version);
                }
                None => offer.query_available_versions(url, version),
            }
        });
        offer
    }

    /// Returns the selectable versions. Empty if the hosts have no version in common.
    pub(super) fn versions(self) -> Vec<Version> {
        self.host_versions.get().unwrap_or_else(|| {
            let available = self.available.get().into_iter().flatten();
            available.filter(|version| !OFFERED_VERSIONS.contains(version)).chain(OFFERED_VERSIONS).collect()
        })
    }

    pub(super) fn is_recommended(self, version: Version) -> bool {
        self.recommended.with(|recommended| *recommended == version.to_string())
    }

    /// Whether the source is known not to provide `version`.
    pub(super) fn is_unavailable(self, version: Version) -> bool {
        self.available.with(|available| available.as_ref().is_some_and(|available| !available.contains(&version)))
    }

    /// Increments the generation, which invalidates pending responses.
    fn next_generation(self) -> Option<u32> {
        self.generation.try_update_value(|generation| {
            *generation += 1;
            *generation
        })
    }

    fn set_available_versions(self, available: Option<Vec<Version>>, version: RwSignal<String>) {
        if let Some(best) = available.as_deref().and_then(|available| suggested_version(available, self.restored)) {
            let previous = self.recommended.get_untracked();
            if version.get_untracked() == previous {
                version.set(best.to_string());
            }
            self.recommended.set(best.to_string());
        }
        self.available.set(available);
    }

    fn query_available_versions(self, url: String, version: RwSignal<String>) {
        let request_generation = self.next_generation();
        let is_current = move || request_generation.is_some() && self.generation.try_get_value() == request_generation;
        if !url.is_empty() && check_download_url(&url).is_err() {
            self.available.set(None);
            return;
        }
        let query = async move {
            let available = rpc::releases::available_versions(url, self.restored)
                .await
                .ok()
                .filter(|available| !available.is_empty());
            if is_current() {
                self.set_available_versions(available, version);
            }
        };
        set_timeout(
            move || {
                if is_current() {
                    spawn_local(query);
                }
            },
            DEBOUNCE_DELAY,
        );
    }
}

fn host_versions(source: &BinarySource, picker: HostPicker) -> Option<Vec<Version>> {
    picker.hosts.with(|hosts| {
        let facts = |id: &HostId| hosts.iter().find(|host| host.id == *id)?.facts.as_ref();
        picker.members.with(|members| source.releases_on(&Vec::from_iter(members.iter().map(|m| facts(&m.host)))))
    })
}
