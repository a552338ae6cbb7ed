//! Which pages come in parts of their own: what a browser loads first has the frame, logins, the clusters and one cluster;
//! every other page belongs to one of a few parts, which is loaded when such a page is opened.
//!
//! Invariant: pages of a part are named in that part's function and nowhere else, or the splitter (`app/bundle`) finds them
//! needed from the start. The server says in the head of a page which part it is of; that part is there before hydration begins
//! (`hydrate`), so that pages hydrate in one go. A part that does not come makes the browser load the whole page.

use crate::{
    pages::{
        add_hosts::AddHosts,
        approvals::{Approval, Approvals},
        audit::Audit,
        backups::{Backups, ConsoleBackupsPage, SnapshotPage},
        cluster,
        host::Host,
        hosts::Hosts,
        keys,
        notifications::NotificationChannels,
        operation::Operation,
        operations::Operations,
        settings::Account,
        sign_on::SignOn,
        ssh_keys::SshKeys,
        tokens::Tokens,
        users::Users,
    },
    wizards::{
        add_member::AddMember,
        adopt_cluster::AdoptCluster,
        change_member::ChangeMember,
        copy_keys::CopyKeys,
        delete_keys::DeleteKeys,
        edit_settings::EditSettings,
        import_keys::ImportKeys,
        install_cluster::InstallCluster,
        replace_member::ReplaceMember,
        rescue_cluster::RescueCluster,
        restore_in_place::RestoreInPlace,
        restore_new::RestoreNew,
        rotate_ssh_key::RotateSshKey,
        shrink_cluster::ShrinkCluster,
        update_member_urls::UpdateMemberUrls,
        upgrade::{DowngradeCluster, UpgradeCluster},
    },
};
use leptos::{
    prelude::*,
    wasm_split::{SplitLoaderError, wasm_split},
};
use leptos_router::ChooseView;
use std::{future::Future, pin::Pin};

/// A page of the site, and where its code is.
#[derive(Clone, Copy)]
pub(crate) enum Page {
    /// In what is loaded first.
    Main(fn() -> AnyView),
    /// In the part `keys`.
    Keys(KeyPage),
    /// In the part `changes`.
    Changes(ChangePage),
    /// In the part `upkeep`.
    Admin(AdminPage),
}

/// Pages about keys.
#[derive(Clone, Copy)]
pub(crate) enum KeyPage {
    Browser,
    Leases,
    Compare,
    Copy,
    Delete,
    Import,
    SnapshotBrowser,
    CompareSnapshot,
}

/// Wizards, and operations as they run.
#[derive(Clone, Copy)]
pub(crate) enum ChangePage {
    Adopt,
    Install,
    AddMember,
    ReplaceMember,
    MemberUrls,
    Member,
    Shrink,
    Upgrade,
    Downgrade,
    Restore,
    RestoreNew,
    Rescue,
    RotateSshKey,
    Settings,
    Operation,
    Operations,
    ClusterOperations,
    Approvals,
    Approval,
}

/// Hosts, snapshots, logs, the trail, and the console itself.
#[derive(Clone, Copy)]
pub(crate) enum AdminPage {
    ClusterConfig,
    ClusterSecurity,
    ClusterMaintenance,
    ClusterLogs,
    ClusterMetrics,
    ClusterBackups,
    Hosts,
    AddHosts,
    Host,
    Backups,
    Snapshot,
    Audit,
    Account,
    Users,
    Tokens,
    ConsoleBackups,
    SshKeys,
    SignOn,
    Notifications,
}

#[wasm_split(keys, wasm_split_path = ::leptos::wasm_split, fallible, preload(load_keys))]
fn keys(page: KeyPage) -> Result<AnyView, SplitLoaderError> {
    Ok(match page {
        KeyPage::Browser => keys::Keys(),
        KeyPage::Leases => keys::Leases(),
        KeyPage::Compare => keys::CompareKeys(),
        KeyPage::Copy => CopyKeys(),
        KeyPage::Delete => DeleteKeys(),
        KeyPage::Import => ImportKeys(),
        KeyPage::SnapshotBrowser => keys::SnapshotKeys(),
        KeyPage::CompareSnapshot => keys::CompareSnapshot(),
    })
}

#[wasm_split(changes, wasm_split_path = ::leptos::wasm_split, fallible, preload(load_changes))]
fn changes(page: ChangePage) -> Result<AnyView, SplitLoaderError> {
    Ok(match page {
        ChangePage::Adopt => AdoptCluster(),
        ChangePage::Install => InstallCluster(),
        ChangePage::AddMember => AddMember(),
        ChangePage::ReplaceMember => ReplaceMember(),
        ChangePage::MemberUrls => UpdateMemberUrls(),
        ChangePage::Member => ChangeMember(),
        ChangePage::Shrink => ShrinkCluster(),
        ChangePage::Upgrade => UpgradeCluster(),
        ChangePage::Downgrade => DowngradeCluster(),
        ChangePage::Restore => RestoreInPlace(),
        ChangePage::RestoreNew => RestoreNew(),
        ChangePage::Rescue => RescueCluster(),
        ChangePage::RotateSshKey => RotateSshKey(),
        ChangePage::Settings => EditSettings(),
        ChangePage::Operation => Operation(),
        ChangePage::Operations => Operations(),
        ChangePage::ClusterOperations => cluster::Operations(),
        ChangePage::Approvals => Approvals(),
        ChangePage::Approval => Approval(),
    })
}

#[wasm_split(upkeep, wasm_split_path = ::leptos::wasm_split, fallible, preload(load_upkeep))]
fn upkeep(page: AdminPage) -> Result<AnyView, SplitLoaderError> {
    Ok(match page {
        AdminPage::ClusterConfig => cluster::Config(),
        AdminPage::ClusterSecurity => cluster::Security(),
        AdminPage::ClusterMaintenance => cluster::Maintenance(),
        AdminPage::ClusterLogs => cluster::Logs(),
        AdminPage::ClusterMetrics => cluster::Metrics(),
        AdminPage::ClusterBackups => cluster::Backups(),
        AdminPage::Hosts => Hosts(),
        AdminPage::AddHosts => AddHosts(),
        AdminPage::Host => Host(),
        AdminPage::Backups => Backups(),
        AdminPage::Snapshot => SnapshotPage(),
        AdminPage::Audit => Audit(),
        AdminPage::Account => Account(),
        AdminPage::Users => Users(),
        AdminPage::Tokens => Tokens(),
        AdminPage::ConsoleBackups => ConsoleBackupsPage(),
        AdminPage::SshKeys => SshKeys(),
        AdminPage::SignOn => SignOn(),
        AdminPage::Notifications => NotificationChannels(),
    })
}

type PartFuture = Pin<Box<dyn Future<Output = Result<AnyView, SplitLoaderError>>>>;

impl ChooseView for Page {
    async fn choose(self) -> AnyView {
        let (part, loading): (_, PartFuture) = match self {
            Self::Main(page) => return page(),
            Self::Keys(page) => ("keys", Box::pin(keys(page))),
            Self::Changes(page) => ("changes", Box::pin(changes(page))),
            Self::Admin(page) => ("upkeep", Box::pin(upkeep(page))),
        };
        await_part(part, loading).await
    }

    async fn preload(&self) {}
}

/// The page, which is there already; its head asks for its part early.
#[cfg(feature = "ssr")]
async fn await_part(part: &'static str, loading: PartFuture) -> AnyView {
    use leptos_meta::{Link, Meta};
    // Written into the head by being rendered; the browser has no such elements to hydrate.
    let _ = view! { <Meta name=PART_META_NAME content=part/> }.to_html();
    for file in use_context::<PartFiles>().map(|files| files.0(part)).unwrap_or_default() {
        let href = format!("/pkg/{file}");
        let _ = view! { <Link rel="preload" href=href as_="fetch" type_="application/wasm" crossorigin=""/> }.to_html();
    }
    loading.await.unwrap_or_else(|e| e.to_string().into_any())
}

/// Which files (below `/pkg/`) a part needs; provided by the server.
#[cfg(feature = "ssr")]
#[derive(Clone, Copy)]
pub struct PartFiles(pub fn(&str) -> Vec<String>);

/// The name in a page's head of the part that it belongs to.
const PART_META_NAME: &str = "part";

/// The page, once its part is there. When it does not come (most of the time because the console is a newer one by now), the
/// browser leaves for the page with a full load, which brings everything anew.
#[cfg(not(feature = "ssr"))]
async fn await_part(_: &'static str, loading: PartFuture) -> AnyView {
    let url = target_url();
    set_busy(true);
    let result = loading.await;
    set_busy(false);
    match result {
        Ok(view) => view,
        Err(_) => {
            // Somebody who went elsewhere meanwhile stays there.
            if url == target_url() {
                full_page_load(&url);
            }
            // The page before stays until the browser has left.
            std::future::pending().await
        }
    }
}

/// Where the router is going, which the address bar says only later.
#[cfg(not(feature = "ssr"))]
fn target_url() -> String {
    let to = leptos_router::hooks::use_location();
    let search = to.search.get_untracked();
    let separator = if search.is_empty() { "" } else { "?" };
    [&to.pathname.get_untracked(), separator, &search, &to.hash.get_untracked()].concat()
}

#[cfg(not(feature = "ssr"))]
fn full_page_load(path: &str) {
    let location = window().location();
    let current = [location.pathname(), location.search(), location.hash()].into_iter().flatten().collect::<String>();
    // To where it is already a browser goes by scrolling.
    let _ = if current == path { location.reload() } else { location.set_href(path) };
}

/// Says on the frame whether a page is on its way (`style/_frame.scss` waits a moment before it shows that).
#[cfg(not(feature = "ssr"))]
fn set_busy(busy: bool) {
    if let Some(main) = document().get_element_by_id("main") {
        let _ = if busy { main.set_attribute("aria-busy", "true") } else { main.remove_attribute("aria-busy") };
    }
}

/// Makes the server's page live as soon as its part is there, and calls `done`. A page whose part does not come stays as the
/// server wrote it, which works as without scripts.
#[cfg(feature = "hydrate")]
pub fn hydrate(on_hydrated: fn()) {
    let element = document().query_selector(&["meta[name=", PART_META_NAME, "]"].concat()).ok().flatten();
    let part = element.and_then(|meta| meta.get_attribute("content")).unwrap_or_default();
    wasm_bindgen_futures::spawn_local(async move {
        let result = match part.as_str() {
            "keys" => load_keys().await,
            "changes" => load_changes().await,
            "upkeep" => load_upkeep().await,
            _ => Ok(()),
        };
        if result.is_ok() {
            leptos::mount::hydrate_body(crate::App);
            on_hydrated();
        }
    });
}
