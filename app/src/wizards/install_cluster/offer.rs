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
use quorate_domain::hosts::packages::shared_releases;
use quorate_domain::operations::install::{BinarySource, check_download_url};
use std::time::Duration;

/// The delay between the last edit of the download URL and the query for available versions.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(600);

#[derive(Clone, Copy)]
pub(super) struct InstallableVersions {
    /// The versions that the source provides. `None` until that is known, or if the query failed.
    available: RwSignal<Option<Vec<Version>>>,
    /// The versions that all selected hosts can install as packages. `None` for other sources.
    package_versions: Memo<Option<Vec<Version>>>,
    recommended: RwSignal<String>,
    generation: StoredValue<u32>,
}

impl InstallableVersions {
    /// Tracks the source and the selected hosts. `version` follows the recommendation until the user changes it.
    pub(super) fn track(source: BinarySourceFields, picker: HostPicker, version: RwSignal<String>) -> Self {
        let uses_packages =
            move || source.source.with(|value| crate::wizards::parse_binary_source(value) == BinarySource::Package);
        let offer = Self {
            available: RwSignal::new(None),
            package_versions: memo(move || uses_packages().then(|| common_package_versions(picker))),
            recommended: RwSignal::new(version.get_untracked()),
            generation: StoredValue::new(0),
        };
        Effect::new(move |_| {
            let url = source.download_url.get().trim().to_owned();
            match offer.package_versions.get() {
                Some(releases) => {
                    offer.next_generation();
                    offer.set_available_versions(Some(releases), version);
                }
                None => offer.query_available_versions(url, version),
            }
        });
        offer
    }

    /// Returns the selectable versions. Empty if the hosts have no package version in common.
    pub(super) fn versions(self) -> Vec<Version> {
        self.package_versions.get().unwrap_or_else(|| OFFERED_VERSIONS.to_vec())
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
        if let Some(best) = available.as_deref().and_then(suggested_version) {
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
            let available = rpc::releases::available_versions(url).await.ok().filter(|available| !available.is_empty());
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

/// Returns the versions that the package managers of all selected hosts provide.
fn common_package_versions(picker: HostPicker) -> Vec<Version> {
    picker.hosts.with(|hosts| {
        let packages = |id: &HostId| hosts.iter().find(|host| host.id == *id)?.facts.as_ref()?.packages.as_ref();
        picker.members.with(|members| shared_releases(members.iter().map(|member| packages(&member.host))))
    })
}
