//! Quorate's pages: rendered on the server, live in the browser. This file is the whole site on one screen.
//!
//! Invariant: every page is complete HTML before wasm comes (`SsrMode::Async`); the only way to data is `rpc`, which
//! calls `quorate_core::Console`. HTTP, cookies and headers live in the server crate.

#![recursion_limit = "256"]

mod clock;
mod components;
mod data;
pub mod error;
pub mod format;
mod json;
mod kinds;
mod live;
mod navigate;
mod order;
mod pages;
mod parts;
mod routes;
mod rpc;
#[cfg(test)]
mod sample;
pub mod session;
mod wizards;

#[cfg(feature = "ssr")]
pub use parts::PartFiles;
#[cfg(feature = "hydrate")]
pub use parts::hydrate;
pub use routes::{after_login, safe_next};

use components::{shell::Frame, toast::Toasts};
use leptos::prelude::*;
use leptos_meta::{MetaTags, Title, provide_meta_context};
use leptos_router::{
    SsrMode,
    components::{FlatRoutes, Route, Router},
    path,
};
use pages::{
    NotFound, cluster,
    entry::{Again, Code, Enrol, Invite, Login, Setup},
    fleet::Fleet,
};
use parts::{ChangePage as C, KeyPage as K, Page, UpkeepPage as U};

/// The HTML around every page.
pub fn shell(options: LeptosOptions) -> impl IntoView {
    view! {
        <!DOCTYPE html>
        <html lang="en">
            <head>
                <meta charset="utf-8"/>
                <meta name="viewport" content="width=device-width, initial-scale=1"/>
                <meta name="color-scheme" content="light dark"/>
                <link rel="icon" href="/favicon.svg" type="image/svg+xml"/>
                <link rel="stylesheet" href="/pkg/quorate.css"/>
                <HydrationScripts options/>
                <link rel="modulepreload" href="/pkg/quorate_parts.js"/>
                <MetaTags/>
            </head>
            <body><App/></body>
        </html>
    }
}

/// The site: what every page shares, and the route table.
#[component]
pub fn App() -> impl IntoView {
    provide_meta_context();
    let session = session::Session::provide();
    let clock = clock::Clock::provide();
    live::Live::provide(clock, session);
    Toasts::provide();
    navigate::Guard::provide();
    view! {
        <Title formatter=|title: String| if title.is_empty() { "Quorate".into() } else { format!("{title} · Quorate") }/>
        <Router>
            <Frame>
                <FlatRoutes fallback=NotFound>
                    <Route path=path!("/") view=Page::First(Fleet) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/adopt") view=Page::Changes(C::Adopt) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/install") view=Page::Changes(C::Install) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id") view=Page::First(cluster::Overview) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/add-member") view=Page::Changes(C::AddMember) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/replace/:member") view=Page::Changes(C::ReplaceMember) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/addresses/:member") view=Page::Changes(C::MemberUrls) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/change/:kind/:member") view=Page::Changes(C::Member) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/shrink") view=Page::Changes(C::Shrink) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/upgrade") view=Page::Changes(C::Upgrade) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/downgrade") view=Page::Changes(C::Downgrade) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/restore") view=Page::Changes(C::Restore) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/rescue") view=Page::Changes(C::Rescue) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/settings") view=Page::Changes(C::Settings) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/config") view=Page::Upkeep(U::ClusterConfig) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/maintenance") view=Page::Upkeep(U::ClusterMaintenance) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/security") view=Page::Upkeep(U::ClusterSecurity) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/metrics") view=Page::Upkeep(U::ClusterMetrics) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/logs") view=Page::Upkeep(U::ClusterLogs) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/keys") view=Page::Keys(K::Browser) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/copy-keys") view=Page::Keys(K::Copy) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/delete-keys") view=Page::Keys(K::Delete) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/import-keys") view=Page::Keys(K::Import) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/compare-keys") view=Page::Keys(K::Compare) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/leases") view=Page::Keys(K::Leases) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/backups") view=Page::Upkeep(U::ClusterBackups) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/operations") view=Page::Changes(C::ClusterOperations) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts") view=Page::Upkeep(U::Hosts) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/add") view=Page::Upkeep(U::AddHosts) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/:id") view=Page::Upkeep(U::Host) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/:id/change/:kind/:member") view=Page::Changes(C::Member) ssr=SsrMode::Async/>
                    <Route path=path!("/operations") view=Page::Changes(C::Operations) ssr=SsrMode::Async/>
                    <Route path=path!("/operations/:id") view=Page::Changes(C::Operation) ssr=SsrMode::Async/>
                    <Route path=path!("/approvals") view=Page::Changes(C::Approvals) ssr=SsrMode::Async/>
                    <Route path=path!("/approvals/:id") view=Page::Changes(C::Approval) ssr=SsrMode::Async/>
                    <Route path=path!("/backups") view=Page::Upkeep(U::Backups) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id") view=Page::Upkeep(U::Snapshot) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/keys") view=Page::Keys(K::OfSnapshot) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/compare") view=Page::Keys(K::CompareSnapshot) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/restore-new") view=Page::Changes(C::RestoreNew) ssr=SsrMode::Async/>
                    <Route path=path!("/audit") view=Page::Upkeep(U::Audit) ssr=SsrMode::Async/>
                    <Route path=path!("/settings") view=Page::Upkeep(U::Account) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/users") view=Page::Upkeep(U::Users) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/notifications") view=Page::Upkeep(U::Notifications) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/single-sign-on") view=Page::Upkeep(U::SignOn) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/tokens") view=Page::Upkeep(U::Tokens) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/backups") view=Page::Upkeep(U::ConsoleCopies) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/ssh-key") view=Page::Upkeep(U::SshKeys) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/ssh-key/rotate") view=Page::Changes(C::RotateSshKey) ssr=SsrMode::Async/>
                    <Route path=path!("/login") view=Page::First(Login) ssr=SsrMode::Async/>
                    <Route path=path!("/login/code") view=Page::First(Code) ssr=SsrMode::Async/>
                    <Route path=path!("/login/enrol") view=Page::First(Enrol) ssr=SsrMode::Async/>
                    <Route path=path!("/login/again") view=Page::First(Again) ssr=SsrMode::Async/>
                    <Route path=path!("/setup") view=Page::First(Setup) ssr=SsrMode::Async/>
                    <Route path=path!("/invite") view=Page::First(Invite) ssr=SsrMode::Async/>
                </FlatRoutes>
            </Frame>
        </Router>
    }
}
