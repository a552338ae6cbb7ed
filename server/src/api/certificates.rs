//! A cluster's CA, its member certificates and certificates for its clients.

use crate::api::caller::{Body, Caller, Id, Ids};
use crate::api::problem::ApiProblem;
use crate::state::AppState;
use axum::Json;
use axum::extract::State;
use http::StatusCode;
use quorate_core::permit::act;
use quorate_domain::pki::{
    AutoRenew, CertificateStatus, ClientCertificate, ClusterPki, ImportCa, MemberCertificate, NewClientCertificate,
};
use quorate_domain::{ClusterId, Scope};

/// Get a cluster's CA
///
/// Returns the CAs and certificates that the console stores, without keys.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/ca", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = ClusterPki)))]
pub async fn get_cluster_ca(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<ClusterPki>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.pki.cluster_pki(&permit).await?))
}

/// Import a CA
///
/// Stores a root or intermediate CA with its key. A TLS cluster must already trust it, unless `rotation` is set.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/ca", tag = "clusters", params(("id" = ClusterId, Path)),
    request_body = ImportCa, responses((status = 200, body = ClusterPki)))]
pub async fn import_cluster_ca(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(ca): Body<ImportCa>,
) -> Result<Json<ClusterPki>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.pki.import_ca(&permit, ca).await?))
}

/// Upload a member certificate
///
/// Stores a certificate that was issued elsewhere. It is installed when the member is added or replaced, or when
/// certificates are renewed.
#[utoipa::path(put, path = "/api/v1/clusters/{id}/member-certificates/{member}", tag = "clusters",
    params(("id" = ClusterId, Path), ("member" = String, Path)),
    request_body = MemberCertificate, responses((status = 200, body = ClusterPki)))]
pub async fn upload_member_certificate(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, member): Ids<ClusterId, String>,
    Body(certificate): Body<MemberCertificate>,
) -> Result<Json<ClusterPki>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.pki.supply_certificate(&permit, &member, certificate).await?))
}

/// Delete an uploaded member certificate
///
/// The certificate files on the member's host are not changed.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/member-certificates/{member}", tag = "clusters",
    params(("id" = ClusterId, Path), ("member" = String, Path)), responses((status = 204)))]
pub async fn delete_member_certificate(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, member): Ids<ClusterId, String>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    state.console.pki.delete_supplied_certificate(&permit, &member).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Issue a client certificate
///
/// Only this response contains the key. The certificate has a Common Name only if `user` is set.
#[utoipa::path(post, path = "/api/v1/clusters/{id}/client-certificates", tag = "clusters",
    params(("id" = ClusterId, Path)),
    request_body = NewClientCertificate, responses((status = 201, body = ClientCertificate)))]
pub async fn issue_client_certificate(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(request): Body<NewClientCertificate>,
) -> Result<(StatusCode, Json<ClientCertificate>), ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    Ok((StatusCode::CREATED, Json(state.console.pki.issue_client_certificate(&permit, request).await?)))
}

/// Mark a client certificate as retired
///
/// Stops the warnings about its expiry. The certificate is not revoked.
#[utoipa::path(delete, path = "/api/v1/clusters/{id}/client-certificates/{name}", tag = "clusters",
    params(("id" = ClusterId, Path), ("name" = String, Path)), responses((status = 204)))]
pub async fn retire_client_certificate(
    State(state): State<AppState>,
    caller: Caller,
    Ids(id, name): Ids<ClusterId, String>,
) -> Result<StatusCode, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    state.console.pki.retire_client_certificate(&permit, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the certificates in use
///
/// Connects to each member's client and peer port. Also lists the console's client certificate and the CAs.
#[utoipa::path(get, path = "/api/v1/clusters/{id}/certificates", tag = "clusters", params(("id" = ClusterId, Path)),
    responses((status = 200, body = Vec<CertificateStatus>)))]
pub async fn list_cluster_certificates(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
) -> Result<Json<Vec<CertificateStatus>>, ApiProblem> {
    let permit = state.console.auth.permit::<act::ViewClusters>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.pki.certificates(&permit).await?))
}

/// Switch automatic certificate renewal on or off
#[utoipa::path(put, path = "/api/v1/clusters/{id}/auto-renew", tag = "clusters", params(("id" = ClusterId, Path)),
    request_body = AutoRenew, responses((status = 200, body = ClusterPki)))]
pub async fn set_certificate_auto_renew(
    State(state): State<AppState>,
    caller: Caller,
    Id(id): Id<ClusterId>,
    Body(setting): Body<AutoRenew>,
) -> Result<Json<ClusterPki>, ApiProblem> {
    let permit = state.console.auth.permit::<act::RunDangerous>(&caller.0, Scope::Cluster(id)).await?;
    Ok(Json(state.console.pki.set_auto_renew(&permit, setting.enabled).await?))
}
