//! `/api/v1`: the REST API, which offers scripts everything that the UI can do.
//!
//! utoipa-axum registers each route and its OpenAPI entry together. `tests/it/access.rs` lists the minimum role of
//! every route, and fails if a route is missing.

pub mod caller;
pub mod problem;

mod applications;
mod approvals;
mod audit;
mod auto_reclaim;
mod bulk_hosts;
mod certificates;
mod clusters;
mod connection;
mod consistency;
mod console;
mod continuous_backup;
mod credentials;
mod defrag_schedule;
mod discovery;
mod drills;
mod edits;
mod edits_document;
mod etcd_users;
mod findings;
mod fleet;
mod for_generators;
mod history;
mod host_cas;
mod host_locks;
mod hosts;
pub mod idempotency;
pub mod keys;
mod leftovers;
mod notifications;
mod oidc;
mod opened_snapshots;
mod operations;
mod plans;
mod readiness;
mod releases;
mod report;
mod schedules;
mod serving;
mod sessions;
mod silences;
mod snapshots;
mod ssh_keys;
mod tokens;
mod users;
mod vaults;

use crate::edits::Object;
use crate::http::admission;
use crate::state::AppState;
use axum::{Router, middleware, routing};
use quorate_app::rpc::Work;
use quorate_domain::operations::OperationKind;
use std::sync::LazyLock;
use utoipa::openapi::header::Header;
use utoipa::openapi::path::{Operation, Paths};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{ContentBuilder, Ref, RefOr, ResponseBuilder};
use utoipa::{Modify, OpenApi};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};
use utoipa_axum::routes;

pub const OPENAPI_PATH: &str = "/api/v1/openapi.json";

#[derive(OpenApi)]
#[openapi(
    info(
        title = "Quorate",
        description = "Install, monitor and manage etcd clusters on Linux servers. Every request except the one for this \
         document needs the header `Authorization: Bearer quorate_…`. Create an API token under Settings or \
         with `quorate token create`. Errors use `application/problem+json`. 64-bit numbers are strings. Times \
         are milliseconds since the Unix epoch."
    ),
    components(schemas(
        problem::ProblemBody,
        quorate_domain::live::LiveMessage,
    )),
    modifiers(&SharedComponents)
)]
struct ApiDoc;

/// Adds the bearer token scheme and the schemas of operation parameters to the document.
struct SharedComponents;

impl Modify for SharedComponents {
    fn modify(&self, document: &mut utoipa::openapi::OpenApi) {
        let scheme = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
        let components = document.components.get_or_insert_default();
        components.add_security_scheme("token", scheme);
        components.schemas.extend(OperationKind::schemas());
        document.security = Some(vec![SecurityRequirement::new("token", Vec::<String>::new())]);
    }
}

/// The routes that need other limits than the ordinary ones.
fn demanding_routes() -> Vec<(Work, UtoipaMethodRouter<AppState>)> {
    vec![
        (Work::Plan, routes!(plans::make_plan)),
        (Work::Plan, routes!(operations::start_operation)),
        (Work::Plan, routes!(approvals::check_approval)),
        (Work::Plan, routes!(approvals::approve_request)),
        (Work::ConsistencyCheck, routes!(consistency::check_cluster_consistency)),
        (Work::ValueWrite, routes!(keys::edits::put_key)),
        (Work::ValueMerge, routes!(keys::edits::merge_key_values)),
        (Work::KeyHistory, routes!(keys::values::get_key_history)),
        (Work::PageScan, routes!(keys::search::search_keys)),
        (Work::PageScan, routes!(keys::search::scan_key_sizes)),
        (Work::PageScan, routes!(keys::files::compare_keys)),
        (Work::KeyFileScan, routes!(plans::get_plan_differences)),
        (Work::KeyFileScan, routes!(keys::files::get_key_file_diff)),
        (Work::KeyFileScan, routes!(keys::files::preview_key_import)),
        (Work::KeyFileScan, routes!(opened_snapshots::take_keys_of_snapshot)),
        (Work::KeyFileUpload, routes!(keys::files::upload_key_file)),
        (Work::SnapshotUpload, routes!(snapshots::upload_snapshot)),
        (Work::Download, routes!(audit::export_audit_events)),
        (Work::Download, routes!(clusters::download_support_bundle)),
        (Work::Download, routes!(keys::files::export_keys)),
        (Work::Download, routes!(keys::files::get_key_file)),
        (Work::Download, routes!(keys::values::get_key_value_raw)),
        (Work::Download, routes!(snapshots::download_snapshot)),
    ]
}

fn ordinary_routes() -> (Router<AppState>, utoipa::openapi::OpenApi) {
    let (mut router, document) = OpenApiRouter::<AppState>::with_openapi(ApiDoc::openapi())
        .routes(routes!(operations::list_operations))
        .routes(routes!(operations::get_operation))
        .routes(routes!(operations::get_operation_output))
        .routes(routes!(operations::list_operation_applications))
        .routes(routes!(operations::stream_operation_events))
        .routes(routes!(operations::list_operation_clients))
        .routes(routes!(operations::proceed_operation))
        .routes(routes!(operations::retry_operation))
        .routes(routes!(operations::skip_operation_step))
        .routes(routes!(operations::undo_operation))
        .routes(routes!(operations::cancel_operation))
        .routes(routes!(operations::hand_over_operation))
        .routes(routes!(approvals::list_approvals))
        .routes(routes!(approvals::get_approval))
        .routes(routes!(approvals::reject_request))
        .routes(routes!(approvals::withdraw_request))
        .routes(routes!(approvals::set_two_person_rule))
        .routes(routes!(releases::list_releases))
        .routes(routes!(leftovers::list_leftovers))
        .routes(routes!(credentials::keep_credentials))
        .routes(routes!(clusters::list_clusters))
        .routes(routes!(clusters::get_cluster, clusters::forget_cluster))
        .routes(routes!(clusters::get_cluster_status))
        .routes(routes!(clusters::list_cluster_members))
        .routes(routes!(clusters::get_cluster_links))
        .routes(routes!(connection::list_cluster_capabilities))
        .routes(routes!(connection::set_cluster_connection))
        .routes(routes!(connection::set_member_host))
        .routes(routes!(fleet::get_cluster_trend))
        .routes(routes!(history::get_cluster_metrics))
        .routes(routes!(findings::list_findings))
        .routes(routes!(findings::list_cluster_findings))
        .routes(routes!(findings::diagnose_cluster))
        .routes(routes!(findings::accept_loss))
        .routes(routes!(findings::list_queues, findings::mark_queue, findings::unmark_queue))
        .routes(routes!(findings::get_cluster_activity))
        .routes(routes!(findings::get_finding_settings, findings::set_finding_settings))
        .routes(routes!(findings::list_alerts))
        .routes(routes!(silences::list_silences, silences::create_silence))
        .routes(routes!(silences::end_silence))
        .routes(routes!(fleet::set_cluster_name))
        .routes(routes!(fleet::set_cluster_labels))
        .routes(routes!(fleet::set_cluster_managed_by))
        .routes(routes!(fleet::set_cluster_maintenance, fleet::end_cluster_maintenance))
        .routes(routes!(fleet::list_filters, fleet::save_filter, fleet::delete_filter))
        .routes(routes!(clusters::list_cluster_events))
        .routes(routes!(clusters::list_cluster_configurations))
        .routes(routes!(clusters::list_cluster_survivors))
        .routes(routes!(clusters::get_cluster_move))
        .routes(routes!(clusters::list_cluster_journals))
        .routes(routes!(clusters::list_cluster_patroni_scopes))
        .routes(routes!(certificates::get_cluster_ca, certificates::import_cluster_ca))
        .routes(routes!(certificates::upload_member_certificate, certificates::delete_member_certificate))
        .routes(routes!(certificates::issue_client_certificate))
        .routes(routes!(certificates::list_cluster_certificates))
        .routes(routes!(certificates::set_certificate_auto_renew))
        .routes(routes!(applications::list_applications, applications::add_application))
        .routes(routes!(applications::replace_application_credentials))
        .routes(routes!(applications::end_old_application_credentials))
        .routes(routes!(etcd_users::get_etcd_auth))
        .routes(routes!(etcd_users::put_etcd_user, etcd_users::delete_etcd_user))
        .routes(routes!(etcd_users::put_etcd_role, etcd_users::delete_etcd_role))
        .routes(routes!(snapshots::list_backups))
        .routes(routes!(snapshots::get_cluster_backups))
        .routes(routes!(snapshots::take_snapshot))
        .routes(routes!(continuous_backup::get_continuous_backup, continuous_backup::set_continuous_backup))
        .routes(routes!(continuous_backup::list_recorded_activity))
        .routes(routes!(continuous_backup::build_point_in_time_snapshot))
        .routes(routes!(continuous_backup::list_recorded_changes))
        .routes(routes!(continuous_backup::get_recorded_change))
        .routes(routes!(continuous_backup::list_unattached_logs))
        .routes(routes!(continuous_backup::delete_unattached_log))
        .routes(routes!(snapshots::list_snapshots))
        .routes(routes!(snapshots::get_snapshot, snapshots::delete_snapshot))
        .routes(routes!(snapshots::get_snapshot_bundle))
        .routes(routes!(snapshots::protect_snapshot))
        .routes(routes!(snapshots::release_snapshot))
        .routes(routes!(snapshots::set_snapshot_owner))
        .routes(routes!(snapshots::cancel_snapshot))
        .routes(routes!(snapshots::check_snapshot))
        .routes(routes!(schedules::list_schedule_runs))
        .routes(routes!(schedules::list_schedules, schedules::create_schedule))
        .routes(routes!(schedules::edit_schedule, schedules::delete_schedule))
        .routes(routes!(console::get_console_backups, console::back_up_console))
        .routes(routes!(console::set_console_schedule))
        .routes(routes!(vaults::list_vaults, vaults::create_vault))
        .routes(routes!(vaults::get_vault, vaults::edit_vault, vaults::delete_vault))
        .routes(routes!(vaults::set_default_vault))
        .routes(routes!(vaults::try_vault))
        .routes(routes!(vaults::scan_vault))
        .routes(routes!(schedules::get_backup_settings, schedules::set_backup_settings))
        .routes(routes!(schedules::take_over_snapshots))
        .routes(routes!(console::enable_console_backups))
        .routes(routes!(console::confirm_console_restore))
        .routes(routes!(console::confirm_master_key_saved))
        .routes(routes!(console::get_recovery_sheet))
        .routes(routes!(console::accept_cluster_changes))
        .routes(routes!(certificates::retire_client_certificate))
        .routes(routes!(keys::list_keys))
        .routes(routes!(keys::get_key_index))
        .routes(routes!(keys::get_key_settings, keys::set_key_settings))
        .routes(routes!(keys::search::get_key_usage))
        .routes(routes!(keys::space::get_cluster_space, keys::space::analyze_cluster_space))
        .routes(routes!(keys::space::get_snapshot_space, keys::space::analyze_snapshot_space))
        .routes(routes!(keys::deletions::list_kubernetes_deletions))
        .routes(routes!(readiness::get_readiness))
        .routes(routes!(auto_reclaim::get_auto_reclaim, auto_reclaim::set_auto_reclaim))
        .routes(routes!(
            defrag_schedule::get_defrag_schedule,
            defrag_schedule::set_defrag_schedule,
            defrag_schedule::delete_defrag_schedule
        ))
        .routes(routes!(keys::values::get_key_value, keys::edits::delete_key))
        .routes(routes!(keys::values::get_key_diff))
        .routes(routes!(keys::values::get_key_on_every_member))
        .routes(routes!(keys::values::watch_keys))
        .routes(routes!(keys::edits::move_key))
        .routes(routes!(keys::edits::restore_key))
        .routes(routes!(keys::edits::list_key_undos))
        .routes(routes!(keys::edits::undo_key_edit))
        .routes(routes!(keys::files::compare_key_values))
        .routes(routes!(keys::files::list_key_files))
        .routes(routes!(keys::files::drop_key_file))
        .routes(routes!(keys::leases::list_leases, keys::leases::grant_lease))
        .routes(routes!(keys::leases::get_lease, keys::leases::revoke_lease))
        .routes(routes!(keys::leases::keep_lease_alive))
        .routes(routes!(keys::rules::list_key_rules, keys::rules::set_key_rules))
        .routes(routes!(drills::start_drill))
        .routes(routes!(drills::list_drills))
        .routes(routes!(drills::get_drill))
        .routes(routes!(drills::cancel_drill))
        .routes(routes!(opened_snapshots::open_snapshot))
        .routes(routes!(opened_snapshots::list_opened_snapshots))
        .routes(routes!(opened_snapshots::get_opened_snapshot, opened_snapshots::close_snapshot))
        .routes(routes!(hosts::list_hosts, hosts::add_hosts))
        .routes(routes!(hosts::get_host, hosts::edit_host, hosts::forget_host))
        .routes(routes!(hosts::set_host_labels))
        .routes(routes!(hosts::list_host_events))
        .routes(routes!(bulk_hosts::label_hosts))
        .routes(routes!(bulk_hosts::check_hosts, bulk_hosts::get_host_sweep, bulk_hosts::cancel_host_sweep))
        .routes(routes!(hosts::fetch_host_keys))
        .routes(routes!(hosts::trust_host))
        .routes(routes!(hosts::check_host))
        .routes(routes!(host_locks::begin_host_maintenance))
        .routes(routes!(host_locks::end_host_maintenance))
        .routes(routes!(hosts::list_host_checks))
        .routes(routes!(hosts::list_host_tasks))
        .routes(routes!(hosts::forget_host_task))
        .routes(routes!(hosts::set_sudo_password))
        .routes(routes!(hosts::place_ssh_key))
        .routes(routes!(hosts::get_ssh_key))
        .routes(routes!(host_cas::list_host_cas, host_cas::add_host_ca))
        .routes(routes!(host_cas::remove_host_ca))
        .routes(routes!(host_cas::paste_known_hosts))
        .routes(routes!(ssh_keys::list_ssh_keys, ssh_keys::import_ssh_key))
        .routes(routes!(ssh_keys::add_ssh_agent))
        .routes(routes!(ssh_keys::delete_ssh_key))
        .routes(routes!(users::list_users, users::invite_user))
        .routes(routes!(users::add_service_user))
        .routes(routes!(users::change_user, users::delete_user))
        .routes(routes!(users::reset_user_password))
        .routes(routes!(users::list_cluster_roles, users::set_cluster_roles))
        .routes(routes!(users::reset_second_factor))
        .routes(routes!(users::get_login_policy, users::set_login_policy))
        .routes(routes!(oidc::get_single_sign_on, oidc::set_single_sign_on))
        .routes(routes!(oidc::try_single_sign_on))
        .routes(routes!(sessions::list_sessions))
        .routes(routes!(sessions::list_user_sessions, sessions::end_user_sessions))
        .routes(routes!(sessions::end_session))
        .routes(routes!(tokens::list_tokens, tokens::create_token))
        .routes(routes!(tokens::revoke_token))
        .routes(routes!(tokens::confirm_token))
        .routes(routes!(audit::list_audit_events))
        .routes(routes!(audit::verify_audit_trail))
        .routes(routes!(report::get_report))
        .routes(routes!(report::get_daily_check))
        .routes(routes!(notifications::list_notification_channels, notifications::create_notification_channel))
        .routes(routes!(notifications::edit_notification_channel, notifications::delete_notification_channel))
        .routes(routes!(notifications::test_notification_channel))
        .routes(routes!(discovery::list_prometheus_targets))
        .routes(routes!(serving::get_serving))
        .split_for_parts();
    for route in Object::ROUTES {
        if document.paths.paths.get(*route).is_some_and(|item| item.get.is_none()) {
            router = router.route(route, routing::get(edits::get_fields));
        }
    }
    (router, document)
}

/// Fills in the response descriptions that OpenAPI requires, and adds the default error response.
fn add_response_defaults(operation: &mut Operation) {
    for (status, response) in &mut operation.responses.responses {
        if let RefOr::T(response) = response
            && response.description.is_empty()
        {
            let description = match status.as_str() {
                "201" => "Created.",
                "202" => "Accepted.",
                "204" => "Success. The response has no body.",
                "409" => {
                    "Conflict: the resource is busy, or the plan has changed. A changed plan is returned in `plan`."
                }
                _ => "Success.",
            };
            description.clone_into(&mut response.description);
        }
    }
    operation.responses.responses.insert("default".to_owned(), RefOr::T(problem_response("Error details.").build()));
}

fn add_busy_response(operation: &mut Operation) {
    let description = "The console is busy with other uploads and downloads. Retry after `Retry-After` seconds.";
    let response = problem_response(description).header("Retry-After", Header::default());
    operation.responses.responses.insert("429".to_owned(), RefOr::T(response.build()));
}

fn problem_response(description: &str) -> ResponseBuilder {
    let content = ContentBuilder::new().schema(Some(Ref::from_schema_name("ProblemBody"))).build();
    ResponseBuilder::new().description(description).content("application/problem+json", content)
}

fn operations_in(paths: &mut Paths) -> impl Iterator<Item = &mut Operation> {
    let items = paths.paths.values_mut();
    items.flat_map(|item| [&mut item.get, &mut item.put, &mut item.post, &mut item.delete, &mut item.patch]).flatten()
}

pub fn document() -> serde_json::Value {
    let mut all = OpenApiRouter::with_openapi(ordinary_routes().1);
    for (work, mut routes) in demanding_routes() {
        operations_in(&mut routes.1).filter(|_| work != Work::ConsistencyCheck).for_each(add_busy_response);
        all = all.routes(routes);
    }
    let mut document = all.into_openapi();
    operations_in(&mut document.paths).for_each(add_response_defaults);

    let mut document = serde_json::json!(document);
    edits_document::describe(&mut document);
    for_generators::refine(&mut document);
    document
}

/// The router for all of `/api/v1`.
pub fn router(state: &AppState) -> Router<AppState> {
    static DOCUMENT: LazyLock<String> = LazyLock::new(|| document().to_string());

    let with_limits = |work: Work, routes: Router<AppState>| {
        routes
            .route_layer(middleware::from_fn_with_state(state.clone(), edits::guard))
            .route_layer(admission::layer(&state.budget, work))
    };
    let mut router = with_limits(Work::Ordinary, ordinary_routes().0);
    for (work, routes) in demanding_routes() {
        router = router.merge(with_limits(work, OpenApiRouter::new().routes(routes).into()));
    }
    router.route_layer(middleware::from_fn_with_state(state.clone(), caller::require_token)).route(
        OPENAPI_PATH,
        routing::get(async || ([(http::header::CONTENT_TYPE, "application/json")], DOCUMENT.as_str())),
    )
}
