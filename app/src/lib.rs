//! Quorate's web UI, rendered on the server and hydrated in the browser. This file has the route table.
//!
//! Every page is complete HTML before the wasm loads (`SsrMode::Async`). Pages get data only through `rpc`, which the
//! server implements. HTTP, cookies and headers belong to the server crate.

#![recursion_limit = "256"]

mod clock;
mod components;
mod data;
pub mod error;
pub mod format;
mod kinds;
mod live;
mod navigate;
mod pages;
mod parts;
pub mod routes;
pub mod rpc;
#[cfg(test)]
mod sample;
pub mod session;
mod sorting;
mod wizards;
mod zone;

#[cfg(feature = "ssr")]
pub use parts::WasmPartFiles;
#[cfg(feature = "hydrate")]
pub use parts::hydrate;

use components::layout::Toasts;
use components::layout::shell::AppShell;
use leptos::prelude::*;
use leptos_meta::{MetaTags, Title, provide_meta_context};
use leptos_router::components::{FlatRoutes, Route, Router};
use leptos_router::{SsrMode, path};
use pages::auth::login::{Login, Reauthentication, SecondFactorCode};
use pages::fleet::Fleet;
use pages::{NotFound, cluster};
use parts::{AdminPage, KeyPage, Page, WizardOrOperationPage};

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
                <script type="module" src="/translation.js"></script>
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
    zone::restore();
    live::LiveStore::provide(clock, session);
    Toasts::provide();
    navigate::NavigationGuard::provide();
    view! {
        <Title formatter=|title: String| if title.is_empty() { "Quorate".into() } else { format!("{title} · Quorate") }/>
        <Router>
            <AppShell>
                <FlatRoutes fallback=NotFound>
                    <Route path=path!("/") view=Page::Main(Fleet) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters") view=Page::Main(Fleet) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/adopt") view=Page::Changes(WizardOrOperationPage::Adopt) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/install") view=Page::Changes(WizardOrOperationPage::Install) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id") view=Page::Main(cluster::Overview) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/add-member") view=Page::Changes(WizardOrOperationPage::AddMember) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/replace/:member") view=Page::Changes(WizardOrOperationPage::ReplaceMember) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/addresses/:member") view=Page::Changes(WizardOrOperationPage::MemberUrls) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/change/:kind/:member") view=Page::Changes(WizardOrOperationPage::Member) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/cleanup") view=Page::Changes(WizardOrOperationPage::CleanUp) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/move") view=Page::Changes(WizardOrOperationPage::MoveMembers) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/move-data") view=Page::Changes(WizardOrOperationPage::MoveData) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/shrink") view=Page::Changes(WizardOrOperationPage::Shrink) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/upgrade") view=Page::Changes(WizardOrOperationPage::Upgrade) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/downgrade") view=Page::Changes(WizardOrOperationPage::Downgrade) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/restore") view=Page::Changes(WizardOrOperationPage::Restore) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/rescue") view=Page::Changes(WizardOrOperationPage::Rescue) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/settings") view=Page::Changes(WizardOrOperationPage::Settings) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/config") view=Page::Admin(AdminPage::ClusterConfig) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/connect") view=Page::Admin(AdminPage::ClusterConnect) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/applications/new") view=Page::Admin(AdminPage::ClusterAddApplication) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/maintenance") view=Page::Admin(AdminPage::ClusterMaintenance) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/security") view=Page::Admin(AdminPage::ClusterSecurity) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/metrics") view=Page::Admin(AdminPage::ClusterMetrics) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/logs") view=Page::Admin(AdminPage::ClusterLogs) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/activity") view=Page::Admin(AdminPage::ClusterActivity) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/keys") view=Page::Keys(KeyPage::Browser) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/keys/space") view=Page::Keys(KeyPage::Space) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/copy-keys") view=Page::Keys(KeyPage::Copy) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/delete-keys") view=Page::Keys(KeyPage::Delete) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/import-keys") view=Page::Keys(KeyPage::Import) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/compare-keys") view=Page::Keys(KeyPage::Compare) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/leases") view=Page::Keys(KeyPage::Leases) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/backups") view=Page::Admin(AdminPage::ClusterBackups) ssr=SsrMode::Async/>
                    <Route path=path!("/clusters/:id/operations") view=Page::Changes(WizardOrOperationPage::ClusterOperations) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts") view=Page::Admin(AdminPage::Hosts) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/cleanup") view=Page::Changes(WizardOrOperationPage::CleanUp) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/add") view=Page::Admin(AdminPage::AddHosts) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/:id") view=Page::Admin(AdminPage::Host) ssr=SsrMode::Async/>
                    <Route path=path!("/hosts/:id/change/:kind/:member") view=Page::Changes(WizardOrOperationPage::Member) ssr=SsrMode::Async/>
                    <Route path=path!("/operations") view=Page::Changes(WizardOrOperationPage::Operations) ssr=SsrMode::Async/>
                    <Route path=path!("/operations/:id") view=Page::Changes(WizardOrOperationPage::Operation) ssr=SsrMode::Async/>
                    <Route path=path!("/approvals") view=Page::Changes(WizardOrOperationPage::Approvals) ssr=SsrMode::Async/>
                    <Route path=path!("/approvals/:id") view=Page::Changes(WizardOrOperationPage::Approval) ssr=SsrMode::Async/>
                    <Route path=path!("/backups") view=Page::Admin(AdminPage::Backups) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id") view=Page::Admin(AdminPage::Snapshot) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/keys") view=Page::Keys(KeyPage::SnapshotBrowser) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/space") view=Page::Keys(KeyPage::SnapshotSpace) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/compare") view=Page::Keys(KeyPage::CompareSnapshot) ssr=SsrMode::Async/>
                    <Route path=path!("/snapshots/:id/restore-new") view=Page::Changes(WizardOrOperationPage::RestoreNew) ssr=SsrMode::Async/>
                    <Route path=path!("/alerts") view=Page::Admin(AdminPage::Alerts) ssr=SsrMode::Async/>
                    <Route path=path!("/audit") view=Page::Admin(AdminPage::Audit) ssr=SsrMode::Async/>
                    <Route path=path!("/report") view=Page::Admin(AdminPage::Report) ssr=SsrMode::Async/>
                    <Route path=path!("/settings") view=Page::Admin(AdminPage::Account) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/users") view=Page::Admin(AdminPage::Users) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/notifications") view=Page::Admin(AdminPage::Notifications) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/single-sign-on") view=Page::Admin(AdminPage::SignOn) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/tokens") view=Page::Admin(AdminPage::Tokens) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/backups") view=Page::Admin(AdminPage::ConsoleBackups) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/ssh-key") view=Page::Admin(AdminPage::SshKeys) ssr=SsrMode::Async/>
                    <Route path=path!("/settings/ssh-key/rotate") view=Page::Changes(WizardOrOperationPage::RotateSshKey) ssr=SsrMode::Async/>
                    <Route path=path!("/login") view=Page::Main(Login) ssr=SsrMode::Async/>
                    <Route path=path!("/login/code") view=Page::Main(SecondFactorCode) ssr=SsrMode::Async/>
                    <Route path=path!("/login/enrol") view=Page::Admin(AdminPage::SecondFactorEnrolment) ssr=SsrMode::Async/>
                    <Route path=path!("/login/again") view=Page::Main(Reauthentication) ssr=SsrMode::Async/>
                    <Route path=path!("/setup") view=Page::Admin(AdminPage::Setup) ssr=SsrMode::Async/>
                    <Route path=path!("/invite") view=Page::Admin(AdminPage::Invite) ssr=SsrMode::Async/>
                </FlatRoutes>
            </AppShell>
        </Router>
    }
}
