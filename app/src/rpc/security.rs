//! Certificates, etcd users and roles of a cluster.

#[cfg(feature = "ssr")]
use super::prelude::*;
use super::wire::Wire;
use crate::error::AppError;
use crate::session::SecretInput;
use leptos::prelude::*;
use quorate_domain::ClusterId;
use quorate_domain::etcd::auth::{EtcdAuth, EtcdPermission};
use quorate_domain::pki::{CertificateStatus, ClientCertificate, ClusterPki, NewClientCertificate};
#[cfg(feature = "ssr")]
use {
    quorate_core::keys::EtcdAuthChange,
    quorate_domain::pki::{ImportCa, MemberCertificate},
    secrecy::ExposeSecret,
};

/// Reads the certificates in use from the members.
#[server(prefix = "/rpc", endpoint = "certificates", protocol = Wire)]
pub(crate) async fn certificates(id: ClusterId) -> Result<Vec<CertificateStatus>, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.pki.certificates(&permit).await?)
}

/// The stored CAs and member certificates.
#[server(prefix = "/rpc", endpoint = "stored_pki", protocol = Wire)]
pub(crate) async fn stored_pki(id: ClusterId) -> Result<ClusterPki, AppError> {
    let (console, permit) = authorize_in::<act::ViewClusters>(Scope::Cluster(id)).await?;
    Ok(console.pki.cluster_pki(&permit).await?)
}

/// Imports a CA.
#[server(prefix = "/rpc", endpoint = "import_cluster_ca", protocol = Wire)]
pub(crate) async fn import_cluster_ca(
    id: ClusterId,
    certificate: String,
    key: SecretInput,
    passphrase: SecretInput,
    rotation: bool,
) -> Result<ClusterPki, AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    let [key, passphrase] = [key, passphrase].map(|input| input.into_secret().expose_secret().to_owned());
    Ok(console.pki.import_ca(&permit, ImportCa { certificate, key, passphrase, rotation }).await?)
}

/// Stores a member certificate that was issued elsewhere.
#[server(prefix = "/rpc", endpoint = "supply_certificate", protocol = Wire)]
pub(crate) async fn supply_certificate(
    id: ClusterId,
    member: String,
    certificate: String,
    key: SecretInput,
    passphrase: SecretInput,
) -> Result<ClusterPki, AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    let [key, passphrase] = [key, passphrase].map(|input| input.into_secret().expose_secret().to_owned());
    Ok(console.pki.supply_certificate(&permit, &member, MemberCertificate { certificate, key, passphrase }).await?)
}

/// Deletes an externally issued member certificate from the console.
#[server(prefix = "/rpc", endpoint = "delete_supplied_certificate", protocol = Wire)]
pub(crate) async fn delete_supplied_certificate(id: ClusterId, member: String) -> Result<ClusterPki, AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    Ok(console.pki.delete_supplied_certificate(&permit, &member).await?)
}

/// Enables or disables automatic certificate renewal.
#[server(prefix = "/rpc", endpoint = "set_auto_renew", protocol = Wire)]
pub(crate) async fn set_auto_renew(id: ClusterId, enabled: bool) -> Result<ClusterPki, AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    Ok(console.pki.set_auto_renew(&permit, enabled).await?)
}

/// Issues a client certificate. The console does not keep its key.
#[server(prefix = "/rpc", endpoint = "issue_client_certificate", protocol = Wire)]
pub(crate) async fn issue_client_certificate(
    id: ClusterId,
    wanted: NewClientCertificate,
) -> Result<ClientCertificate, AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    Ok(console.pki.issue_client_certificate(&permit, wanted).await?)
}

/// Reads the users and roles from etcd.
#[server(prefix = "/rpc", endpoint = "etcd_users", protocol = Wire)]
pub(crate) async fn etcd_users(id: ClusterId) -> Result<EtcdAuth, AppError> {
    let (console, permit) = authorize_in::<act::ManageKeys>(Scope::Cluster(id)).await?;
    Ok(console.keys.etcd_auth(&permit).await?)
}

/// Creates or changes an etcd user.
#[server(prefix = "/rpc", endpoint = "put_etcd_user", protocol = Wire)]
pub(crate) async fn put_etcd_user(
    id: ClusterId,
    name: String,
    password: Option<SecretInput>,
    roles: Vec<String>,
) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    let change = EtcdAuthChange::PutUser { password: password.map(SecretInput::into_secret), roles: Some(roles) };
    Ok(console.keys.change_etcd_auth(&permit, name, change).await?)
}

/// Deletes an etcd user.
#[server(prefix = "/rpc", endpoint = "delete_etcd_user", protocol = Wire)]
pub(crate) async fn delete_etcd_user(id: ClusterId, name: String) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    Ok(console.keys.change_etcd_auth(&permit, name, EtcdAuthChange::DeleteUser).await?)
}

/// Creates or changes an etcd role.
#[server(prefix = "/rpc", endpoint = "put_etcd_role", protocol = Wire)]
pub(crate) async fn put_etcd_role(
    id: ClusterId,
    name: String,
    permissions: Vec<EtcdPermission>,
) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    Ok(console.keys.change_etcd_auth(&permit, name, EtcdAuthChange::PutRole(permissions)).await?)
}

/// Deletes an etcd role.
#[server(prefix = "/rpc", endpoint = "delete_etcd_role", protocol = Wire)]
pub(crate) async fn delete_etcd_role(id: ClusterId, name: String) -> Result<(), AppError> {
    let (console, permit) = authorize_in::<act::RunDangerous>(Scope::Cluster(id)).await?;
    Ok(console.keys.change_etcd_auth(&permit, name, EtcdAuthChange::DeleteRole).await?)
}
