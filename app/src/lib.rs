//! Quorate's web UI, rendered on the server and hydrated in the browser. This file has the route table.
//!
//! Every page is complete HTML before the wasm loads (`SsrMode::Async`). Pages get data only through `rpc`, which calls
//! `quorate_core::Console`. HTTP, cookies and headers belong to the server crate.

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
mod pages;
mod parts;
mod routes;
mod rpc;
#[cfg(test)]
mod sample;
pub mod session;
mod sorting;
mod wizards;

#[cfg(feature = "ssr")]
pub use parts::PartFiles;
#[cfg(feature = "hydrate")]
pub use parts::hydrate;
pub use routes::{after_login, safe_next};

use components::layout::shell::AppShell;
use components::layout::toast::Toasts;
use leptos::prelude::*;
use leptos_meta::{MetaTags, Title, provide_meta_context};
use leptos_router::components::{FlatRoutes, Route, Router};
use leptos_router::{SsrMode, path};
use pages::auth::login::{Invite, Login, Reauthentication, SecondFactorCode, SecondFactorEnrolment, Setup};
use pages::fleet::Fleet;
use pages::{NotFound, cluster};
use parts::{AdminPage as A, ChangePage as C, KeyPage as K, Page};

/// The HTML document around every page.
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

/// The root component: shared contexts and the route table.
#[component]
pub fn App() -> impl IntoView {
    provide_meta_context();
    let session = session::Session::provide();
    let clock = clock::Clock::provide();
    live::Live::provide(clock, session);
    Toasts::provide();
    navigate::NavigationGuard::provide();
    view! {
        <Title formatter=|title: String| if title.is_empty() { "Quorate".into() } else { format!("{title} · Quorate") }/>
        <Router>
            <AppShell>
                <FlatRoutes fallback=NotFound>
                    <Route path=path!("/") view=Page::Main(Fleet) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/adopt") view=Page::Changes(C::Adopt) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/install") view=Page::Changes(C::Install) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id") view=Page::Main(cluster::Overview) ssr=SsrMode::Async/>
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
                    <Route path=path!("/clusters/:id/config") view=Page::Admin(A::ClusterConfig) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/maintenance") view=Page::Admin(A::ClusterMaintenance) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/security") view=Page::Admin(A::ClusterSecurity) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/metrics") view=Page::Admin(A::ClusterMetrics) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/logs") view=Page::Admin(A::ClusterLogs) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/keys") view=Page::Keys(K::Browser) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/copy-keys") view=Page::Keys(K::Copy) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/delete-keys") view=Page::Keys(K::Delete) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/import-keys") view=Page::Keys(K::Import) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/compare-keys") view=Page::Keys(K::Compare) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/leases") view=Page::Keys(K::Leases) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/backups") view=Page::Admin(A::ClusterBackups) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/operations") view=Page::Changes(C::ClusterOperations) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts") view=Page::Admin(A::Hosts) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/add") view=Page::Admin(A::AddHosts) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/:id") view=Page::Admin(A::Host) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/:id/change/:kind/:member") view=Page::Changes(C::Member) ssr=SsrMode::Async/>
                    <Route path=path!("/operations") view=Page::Changes(C::Operations) ssr=SsrMode::Async/>
                    <Route path=path!("/operations/:id") view=Page::Changes(C::Operation) ssr=SsrMode::Async/>
                    <Route path=path!("/approvals") view=Page::Changes(C::Approvals) ssr=SsrMode::Async/>
                    <Route path=path!("/approvals/:id") view=Page::Changes(C::Approval) ssr=SsrMode::Async/>
                    <Route path=path!("/backups") view=Page::Admin(A::Backups) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id") view=Page::Admin(A::Snapshot) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/keys") view=Page::Keys(K::SnapshotBrowser) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/compare") view=Page::Keys(K::CompareSnapshot) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/restore-new") view=Page::Changes(C::RestoreNew) ssr=SsrMode::Async/>
                    <Route path=path!("/audit") view=Page::Admin(A::Audit) ssr=SsrMode::Async/>
                    <Route path=path!("/settings") view=Page::Admin(A::Account) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/users") view=Page::Admin(A::Users) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/notifications") view=Page::Admin(A::Notifications) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/single-sign-on") view=Page::Admin(A::SignOn) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/tokens") view=Page::Admin(A::Tokens) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/backups") view=Page::Admin(A::ConsoleBackups) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/ssh-key") view=Page::Admin(A::SshKeys) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/ssh-key/rotate") view=Page::Changes(C::RotateSshKey) ssr=SsrMode::Async/>
                    <Route path=path!("/login") view=Page::Main(Login) ssr=SsrMode::Async/>
                    <Route path=path!("/login/code") view=Page::Main(SecondFactorCode) ssr=SsrMode::Async/>
                    <Route path=path!("/login/enrol") view=Page::Main(SecondFactorEnrolment) ssr=SsrMode::Async/>
                    <Route path=path!("/login/again") view=Page::Main(Reauthentication) ssr=SsrMode::Async/>
                    <Route path=path!("/setup") view=Page::Main(Setup) ssr=SsrMode::Async/>
                    <Route path=path!("/invite") view=Page::Main(Invite) ssr=SsrMode::Async/>
                </FlatRoutes>
            </AppShell>
        </Router>
    }
}
