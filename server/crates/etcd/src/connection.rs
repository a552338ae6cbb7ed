//! A gRPC channel that adds the auth token to every request, whichever library makes the request.

use etcd_client::Channel as AnyChannel;
use http::{HeaderValue, Request, Response};
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::transport::Channel;
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt};

/// The header in which etcd expects the token (`TokenFieldNameGRPC`).
const TOKEN_HEADER: &str = "token";

#[derive(Clone)]
pub struct Connection {
    pub channel: Channel,
    pub token: Option<HeaderValue>,
}

impl Connection {
    pub fn into_client_channel(self) -> AnyChannel {
        match self.token {
            None => AnyChannel::Tonic(self.channel),
            Some(_) => AnyChannel::Custom(BoxCloneSyncService::new(self.map_err(Into::into))),
        }
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = <Channel as GrpcService<Body>>::Error;
    type Future = <Channel as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Service::poll_ready(&mut self.channel, context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(token) = &self.token {
            request.headers_mut().insert(TOKEN_HEADER, token.clone());
        }
        Service::call(&mut self.channel, request)
    }
}
