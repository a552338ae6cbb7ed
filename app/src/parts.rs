//! Code splitting. The main module has the layout, login, cluster list and cluster overview. Every other page
//! belongs to one of a few parts, which is loaded on demand. So do some panels of the overview.
//!
//! A part's pages must be referenced only in that part's function, or the splitter (`app/bundle`) puts them into the
//! main module. The server names the page's part in the HTML head, and `hydrate` loads that part first so that the page
//! hydrates in one pass. If a part fails to load, the browser does a full page load.

use crate::components::denied_page;
use crate::live::ClusterSignal;
use crate::pages::alerts::Alerts;
use crate::pages::audit::Audit;
use crate::pages::auth::login::{Invite, SecondFactorEnrolment, Setup};
use crate::pages::auth::settings::Account;
use crate::pages::auth::sign_on::SignOn;
use crate::pages::auth::tokens::Tokens;
use crate::pages::auth::users::Users;
use crate::pages::backups::{Backups, ConsoleBackupsPage, SnapshotPage, add_storage_dialog};
use crate::pages::hosts::Hosts;
use crate::pages::hosts::add_hosts::AddHosts;
use crate::pages::hosts::host::Host;
use crate::pages::hosts::ssh_keys::SshKeys;
use crate::pages::notifications::{NotificationChannels, add_channel_dialog};
use crate::pages::operations::Operations;
use crate::pages::operations::approvals::{Approval, Approvals};
use crate::pages::operations::operation::Operation;
use crate::pages::report::Report;
use crate::pages::{cluster, keys};
use crate::wizards::add_member::AddMember;
use crate::wizards::adopt_cluster::AdoptCluster;
use crate::wizards::change_member::ChangeMember;
use crate::wizards::clean_up::CleanUp;
use crate::wizards::copy_keys::CopyKeys;
use crate::wizards::delete_keys::DeleteKeys;
use crate::wizards::edit_settings::EditSettings;
use crate::wizards::import_keys::ImportKeys;
use crate::wizards::install_cluster::InstallCluster;
use crate::wizards::moves::{MoveData, MoveMembers};
use crate::wizards::replace_member::ReplaceMember;
use crate::wizards::rescue_cluster::RescueCluster;
use crate::wizards::restore_in_place::RestoreInPlace;
use crate::wizards::restore_new::RestoreNew;
use crate::wizards::rotate_ssh_key::RotateSshKey;
use crate::wizards::shrink_cluster::ShrinkCluster;
use crate::wizards::update_member_urls::UpdateMemberUrls;
use crate::wizards::upgrade::{DowngradeCluster, UpgradeCluster};
use leptos::prelude::*;
use leptos::wasm_split::{SplitLoaderError, wasm_split};
use leptos_router::ChooseView;
use quorate_domain::VaultId;
use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

/// A page, and the wasm part that contains its code.
#[derive(Clone, Copy)]
pub(crate) enum Page {
    /// A page whose code is in the main wasm module.
    Main(fn() -> AnyView),
    Keys(KeyPage),
    Changes(WizardOrOperationPage),
    Admin(AdminPage),
}

#[derive(Clone, Copy)]
pub(crate) enum KeyPage {
    Browser,
    Space,
    Leases,
    Compare,
    Copy,
    Delete,
    Import,
    SnapshotBrowser,
    SnapshotSpace,
    CompareSnapshot,
}

/// Pages for wizards, operations and approvals.
#[derive(Clone, Copy)]
pub(crate) enum WizardOrOperationPage {
    Adopt,
    Install,
    AddMember,
    ReplaceMember,
    MemberUrls,
    Member,
    CleanUp,
    Shrink,
    MoveData,
    MoveMembers,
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

/// Pages for hosts, snapshots, logs, the audit log and console settings, and those that a user sees only once.
#[derive(Clone, Copy)]
pub(crate) enum AdminPage {
    ClusterConfig,
    ClusterConnect,
    ClusterAddApplication,
    ClusterSecurity,
    ClusterMaintenance,
    ClusterActivity,
    ClusterLogs,
    ClusterMetrics,
    ClusterBackups,
    Hosts,
    AddHosts,
    Host,
    Backups,
    Snapshot,
    Alerts,
    Audit,
    Report,
    Account,
    Users,
    Tokens,
    ConsoleBackups,
    SshKeys,
    SignOn,
    Notifications,
    Setup,
    Invite,
    SecondFactorEnrolment,
    /// Not a page, but only an admin opens it. See [`on_demand`].
    ConnectionDialog(StoredValue<ClusterSignal>, RwSignal<bool>),
    AddStorageDialog(RwSignal<bool>, Callback<VaultId>),
    AddChannelDialog(RwSignal<bool>, Callback<()>),
}

/// Panels that the overview loads after its first paint.
#[derive(Clone, Copy)]
pub(crate) enum OverviewPanel {
    Readiness(StoredValue<ClusterSignal>),
    Patroni(StoredValue<quorate_domain::ClusterId>),
}

#[wasm_split(keys, wasm_split_path = ::leptos::wasm_split, fallible, preload(load_keys))]
fn keys(page: KeyPage) -> Result<AnyView, SplitLoaderError> {
    Ok(match page {
        KeyPage::Browser => keys::Keys(),
        KeyPage::Space => keys::ClusterSpace(),
        KeyPage::Leases => keys::Leases(),
        KeyPage::Compare => keys::CompareKeys(),
        KeyPage::Copy => CopyKeys(),
        KeyPage::Delete => DeleteKeys(),
        KeyPage::Import => ImportKeys(),
        KeyPage::SnapshotBrowser => keys::SnapshotKeys(),
        KeyPage::SnapshotSpace => keys::SnapshotSpace(),
        KeyPage::CompareSnapshot => keys::CompareSnapshot(),
    })
}

#[wasm_split(changes, wasm_split_path = ::leptos::wasm_split, fallible, preload(load_changes))]
fn changes(page: WizardOrOperationPage) -> Result<AnyView, SplitLoaderError> {
    Ok(denied_page().unwrap_or_else(|| match page {
        WizardOrOperationPage::Adopt => AdoptCluster(),
        WizardOrOperationPage::Install => InstallCluster(),
        WizardOrOperationPage::AddMember => AddMember(),
        WizardOrOperationPage::ReplaceMember => ReplaceMember(),
        WizardOrOperationPage::MemberUrls => UpdateMemberUrls(),
        WizardOrOperationPage::Member => ChangeMember(),
        WizardOrOperationPage::CleanUp => CleanUp(),
        WizardOrOperationPage::MoveData => MoveData(),
        WizardOrOperationPage::MoveMembers => MoveMembers(),
        WizardOrOperationPage::Shrink => ShrinkCluster(),
        WizardOrOperationPage::Upgrade => UpgradeCluster(),
        WizardOrOperationPage::Downgrade => DowngradeCluster(),
        WizardOrOperationPage::Restore => RestoreInPlace(),
        WizardOrOperationPage::RestoreNew => RestoreNew(),
        WizardOrOperationPage::Rescue => RescueCluster(),
        WizardOrOperationPage::RotateSshKey => RotateSshKey(),
        WizardOrOperationPage::Settings => EditSettings(),
        WizardOrOperationPage::Operation => Operation(),
        WizardOrOperationPage::Operations => Operations(),
        WizardOrOperationPage::ClusterOperations => cluster::Operations(),
        WizardOrOperationPage::Approvals => Approvals(),
        WizardOrOperationPage::Approval => Approval(),
    }))
}

#[wasm_split(admin, wasm_split_path = ::leptos::wasm_split, fallible, preload(load_admin))]
fn admin(page: AdminPage) -> Result<AnyView, SplitLoaderError> {
    Ok(match page {
        AdminPage::ClusterConfig => cluster::Config(),
        AdminPage::ClusterConnect => cluster::Connect(),
        AdminPage::ClusterAddApplication => cluster::AddApplication(),
        AdminPage::ClusterSecurity => cluster::Security(),
        AdminPage::ClusterMaintenance => cluster::Maintenance(),
        AdminPage::ClusterActivity => cluster::ActivityTab(),
        AdminPage::ClusterLogs => cluster::Logs(),
        AdminPage::ClusterMetrics => cluster::Metrics(),
        AdminPage::ClusterBackups => cluster::Backups(),
        AdminPage::Hosts => Hosts(),
        AdminPage::AddHosts => denied_page().unwrap_or_else(AddHosts),
        AdminPage::Host => Host(),
        AdminPage::Backups => Backups(),
        AdminPage::Snapshot => SnapshotPage(),
        AdminPage::Alerts => Alerts(),
        AdminPage::Audit => denied_page().unwrap_or_else(Audit),
        AdminPage::Report => Report(),
        AdminPage::Account => Account(),
        AdminPage::Users => denied_page().unwrap_or_else(Users),
        AdminPage::Tokens => Tokens(),
        AdminPage::ConsoleBackups => ConsoleBackupsPage(),
        AdminPage::SshKeys => SshKeys(),
        AdminPage::SignOn => denied_page().unwrap_or_else(SignOn),
        AdminPage::Notifications => denied_page().unwrap_or_else(NotificationChannels),
        AdminPage::Setup => Setup(),
        AdminPage::Invite => Invite(),
        AdminPage::SecondFactorEnrolment => SecondFactorEnrolment(),
        AdminPage::ConnectionDialog(view, open) => cluster::connection_dialog(view.get_value(), open),
        AdminPage::AddStorageDialog(request, on_added) => add_storage_dialog(request, on_added),
        AdminPage::AddChannelDialog(request, on_added) => add_channel_dialog(request, on_added),
    })
}

#[wasm_split(panels, wasm_split_path = ::leptos::wasm_split, fallible, preload(load_panels))]
fn panels(panel: OverviewPanel) -> Result<AnyView, SplitLoaderError> {
    Ok(match panel {
        OverviewPanel::Readiness(view) => cluster::readiness_panel(view.get_value()),
        OverviewPanel::Patroni(id) => cluster::patroni_panel(id),
    })
}

/// Renders content of the `admin` part inside another page, from the first time that `is_wanted` is true.
pub(crate) fn on_demand(is_wanted: RwSignal<bool>, content: AdminPage) -> AnyView {
    let is_loaded = RwSignal::new(false);
    Effect::new(move |_| {
        if is_wanted.get() && !is_loaded.get_untracked() {
            leptos::task::spawn_local(async move {
                match load_admin().await {
                    Ok(()) => _ = is_loaded.try_set(true),
                    // The console was probably upgraded.
                    Err(_) => _ = window().location().reload(),
                }
            });
        }
    });
    once_loaded(is_loaded, Box::new(move || Box::pin(admin(content))))
}

/// Renders a panel when its part has loaded. The overview works without the panel, and a reload could repeat forever.
pub(crate) fn overview_panel(panel: OverviewPanel) -> AnyView {
    let is_loaded = RwSignal::new(false);
    Effect::new(move |_| {
        leptos::task::spawn_local(async move {
            let has_loaded = load_panels().await.is_ok();
            let _ = is_loaded.try_set(has_loaded);
        });
    });
    once_loaded(is_loaded, Box::new(move || Box::pin(panels(panel))))
}

fn once_loaded(is_loaded: RwSignal<bool>, content: Box<dyn Fn() -> WasmPartFuture + Send + Sync>) -> AnyView {
    // A part that is loaded renders without waiting.
    let render = move || match content().as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(view) => view.ok(),
        Poll::Pending => None,
    };
    view! { {move || is_loaded.get().then(|| untrack(&render)).flatten()} }.into_any()
}

type WasmPartFuture = Pin<Box<dyn Future<Output = Result<AnyView, SplitLoaderError>>>>;

impl ChooseView for Page {
    async fn choose(self) -> AnyView {
        let (part, loading): (_, WasmPartFuture) = match self {
            Self::Main(page) => return page(),
            Self::Keys(page) => ("keys", Box::pin(keys(page))),
            Self::Changes(page) => ("changes", Box::pin(changes(page))),
            Self::Admin(page) => ("admin", Box::pin(admin(page))),
        };
        load_wasm_part(part, loading).await
    }

    async fn preload(&self) {}
}

/// Renders the page on the server, and adds preload links for its part to the head.
#[cfg(feature = "ssr")]
async fn load_wasm_part(part: &'static str, loading: WasmPartFuture) -> AnyView {
    use leptos_meta::{Link, Meta};
    // Rendering these elements adds them to the head. The browser does not hydrate them.
    let _ = view! { <Meta name=WASM_PART_META_NAME content=part/> }.to_html();
    for file in use_context::<WasmPartFiles>().map(|files| files.0(part)).unwrap_or_default() {
        let href = format!("/pkg/{file}");
        let _ = view! { <Link rel="preload" href=href as_="fetch" type_="application/wasm" crossorigin=""/> }.to_html();
    }
    loading.await.unwrap_or_else(|error| error.to_string().into_any())
}

/// A function that lists the files under `/pkg/` that a wasm part needs. The server provides the function as context.
#[cfg(feature = "ssr")]
#[derive(Clone, Copy)]
pub struct WasmPartFiles(pub fn(&str) -> Vec<String>);

/// The name of the `<meta>` element that identifies the wasm part of the current page.
const WASM_PART_META_NAME: &str = "part";

/// Returns the page when its part has loaded. If loading fails, usually because the console was upgraded, falls back to
/// a full page load.
#[cfg(not(feature = "ssr"))]
async fn load_wasm_part(_: &'static str, loading: WasmPartFuture) -> AnyView {
    let url = navigation_target_url();
    set_main_aria_busy(true);
    let result = loading.await;
    set_main_aria_busy(false);
    match result {
        Ok(view) => view,
        Err(_) => {
            // Do nothing if the user has navigated elsewhere in the meantime.
            if url == navigation_target_url() {
                full_page_load(&url);
            }
            // Keep showing the previous page until the browser has navigated.
            std::future::pending().await
        }
    }
}

/// Returns the URL that the router is navigating to. The address bar is updated only later.
#[cfg(not(feature = "ssr"))]
fn navigation_target_url() -> String {
    let location = leptos_router::hooks::use_location();
    let search = location.search.get_untracked();
    let separator = if search.is_empty() { "" } else { "?" };
    [&location.pathname.get_untracked(), separator, &search, &location.hash.get_untracked()].concat()
}

#[cfg(not(feature = "ssr"))]
fn full_page_load(path: &str) {
    let location = window().location();
    let current = [location.pathname(), location.search(), location.hash()].into_iter().flatten().collect::<String>();
    // Navigating to the current URL would only scroll, so reload instead.
    let _ = if current == path { location.reload() } else { location.set_href(path) };
}

/// Sets `aria-busy` on the main element while a part loads. `style/_frame.scss` shows the indicator after a short
/// delay.
#[cfg(not(feature = "ssr"))]
fn set_main_aria_busy(busy: bool) {
    if let Some(main) = document().get_element_by_id("main") {
        let _ = if busy { main.set_attribute("aria-busy", "true") } else { main.remove_attribute("aria-busy") };
    }
}

/// Loads the page's part, hydrates the page and calls `on_hydrated`. If the part fails to load, the page stays static
/// and works as it does without scripts.
#[cfg(feature = "hydrate")]
pub fn hydrate(on_hydrated: fn()) {
    crate::rpc::track_input();
    let element = document().query_selector(&["meta[name=", WASM_PART_META_NAME, "]"].concat()).ok().flatten();
    let part = element.and_then(|meta| meta.get_attribute("content")).unwrap_or_default();
    wasm_bindgen_futures::spawn_local(async move {
        let result = match part.as_str() {
            "keys" => load_keys().await,
            "changes" => load_changes().await,
            "admin" => load_admin().await,
            _ => Ok(()),
        };
        if result.is_ok() {
            leptos::mount::hydrate_body(crate::App);
            on_hydrated();
        }
    });
}
