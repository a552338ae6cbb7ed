//! Requests that etcd-client does not offer: a linearizable member list, the auth status, and a zero-copy snapshot. The
//! field numbers are those of etcd's `rpc.proto`.

use crate::connection::Connection;
use crate::error::EtcdError;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberListRequest {
    #[prost(bool, tag = "1")]
    pub linearizable: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct ResponseHeader {
    #[prost(uint64, tag = "1")]
    pub cluster_id: u64,
    #[prost(uint64, tag = "2")]
    pub member_id: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Member {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct MemberListResponse {
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    pub members: Vec<Member>,
}

pub async fn member_list(connection: Connection, linearizable: bool) -> Result<MemberListResponse, EtcdError> {
    let mut grpc = Grpc::new(connection);
    grpc.ready().await.map_err(|e| EtcdError::unreachable(Box::new(e)))?;
    let path = PathAndQuery::from_static("/etcdserverpb.Cluster/MemberList");
    let request = Request::new(MemberListRequest { linearizable });
    let codec = ProstCodec::<MemberListRequest, MemberListResponse>::default();
    Ok(grpc.unary(request, path, codec).await?.into_inner())
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct AuthStatusRequest {}

/// etcd's `AuthStatusResponse`, without the response header.
#[derive(Clone, PartialEq, prost::Message)]
pub struct AuthStatusResponse {
    #[prost(bool, tag = "2")]
    pub enabled: bool,
    #[prost(uint64, tag = "3")]
    pub revision: u64,
}

/// Only `MemberClient::auth_status` knows when this request is safe.
pub async fn auth_status(connection: Connection) -> Result<AuthStatusResponse, EtcdError> {
    let mut grpc = Grpc::new(connection);
    grpc.ready().await.map_err(|e| EtcdError::unreachable(Box::new(e)))?;
    let path = PathAndQuery::from_static("/etcdserverpb.Auth/AuthStatus");
    let codec = ProstCodec::<AuthStatusRequest, AuthStatusResponse>::default();
    Ok(grpc.unary(Request::new(AuthStatusRequest {}), path, codec).await?.into_inner())
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotRequest {}

/// etcd's `SnapshotResponse`, without the response header. `blob` shares the receive buffer instead of copying it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SnapshotResponse {
    #[prost(uint64, tag = "2")]
    pub remaining_bytes: u64,
    #[prost(bytes = "bytes", tag = "3")]
    pub blob: prost::bytes::Bytes,
}

pub async fn snapshot(connection: Connection) -> Result<Streaming<SnapshotResponse>, EtcdError> {
    let mut grpc = Grpc::new(connection);
    grpc.ready().await.map_err(|e| EtcdError::unreachable(Box::new(e)))?;
    let path = PathAndQuery::from_static("/etcdserverpb.Maintenance/Snapshot");
    let codec = ProstCodec::<SnapshotRequest, SnapshotResponse>::default();
    Ok(grpc.server_streaming(Request::new(SnapshotRequest {}), path, codec).await?.into_inner())
}
