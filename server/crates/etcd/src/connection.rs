//! A gRPC channel that adds the auth token to every request and counts the failures, whichever library makes the request.

use crate::own_failures;
use etcd_client::Channel as AnyChannel;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::BodyExt;
use hyper::body::Frame;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Code;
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
    /// The member's client URL.
    pub url: Arc<str>,
}

impl Connection {
    pub fn into_client_channel(self) -> AnyChannel {
        AnyChannel::Custom(BoxCloneSyncService::new(self.map_err(Into::into)))
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = <Channel as GrpcService<Body>>::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        Service::poll_ready(&mut self.channel, context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(token) = &self.token {
            request.headers_mut().insert(TOKEN_HEADER, token.clone());
        }

        let (url, uri) = (self.url.clone(), request.uri().clone());
        let response = Service::call(&mut self.channel, request);
        Box::pin(async move {
            let record = move |fields: &HeaderMap| {
                let code = fields.get("grpc-status").map(|status| Code::from_bytes(status.as_bytes()));
                if let Some(code) = code.filter(|code| *code != Code::Ok) {
                    own_failures::record(&url, uri.path(), code);
                }
            };

            // The status of a failed unary request is in the headers, but in the trailers on a port with TLS.
            let response = response.await?;
            record(response.headers());
            let inspect = move |frame: Frame<_>| {
                frame.trailers_ref().into_iter().for_each(&record);
                frame
            };
            Ok(response.map(|body| Body::new(body.map_frame(inspect))))
        })
    }
}
