//! Serves connections, and limits what a client can hold before it has sent a request. `axum::serve` has no such limits.

use crate::tls::{Listener, Peer};
use axum::Router;
use axum::extract::ConnectInfo;
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Leaves room for the cookies and tokens of a single sign-on proxy.
const MAX_HEADER_BYTES: u32 = 64 << 10;

#[derive(Clone, Copy)]
pub(crate) struct Timeouts {
    /// For the headers of a connection's first request.
    first_request: Duration,
    /// HTTP/1: from a response to the end of the next request's headers. HTTP/2: from a request to a ping.
    idle: Duration,
    /// For the answer to a ping, which a client cannot send in the middle of its headers.
    ping: Duration,
}

impl Timeouts {
    pub(crate) const DEFAULT: Self = Self {
        first_request: Duration::from_secs(30),
        // Longer than the 60 seconds for which many proxies reuse a connection.
        idle: Duration::from_secs(75),
        // A slow download reads the ping only after the megabytes in the socket buffers.
        ping: Duration::from_secs(300),
    };
}

/// Serves until `stop` is cancelled and the requests in progress have ended.
pub(crate) async fn serve(mut listener: Listener, router: Router, timeouts: Timeouts, stop: CancellationToken) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(timeouts.idle).max_buf_size(MAX_HEADER_BYTES as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(timeouts.idle)
        .keep_alive_timeout(timeouts.ping)
        .max_header_list_size(MAX_HEADER_BYTES);
    // `with_state` builds the routes once, instead of for each request.
    let router: Router = router.with_state(());
    let tasks = TaskTracker::new();

    while let Some((stream, peer)) = stop.run_until_cancelled(listener.accept()).await {
        let (router, requested) = (TowerToHyperService::new(router.clone()), CancellationToken::new());
        let first_request = timeout(timeouts.first_request, requested.clone().cancelled_owned());
        let service = service_fn(move |mut request: http::Request<Incoming>| {
            requested.cancel();
            request.extensions_mut().insert(ConnectInfo(Peer(peer)));
            router.call(request)
        });
        let (connection, stop) = (builder.serve_connection(TokioIo::new(stream), service).into_owned(), stop.clone());
        tasks.spawn(async move {
            let mut connection = pin!(connection);
            let result = tokio::select! {
                result = connection.as_mut() => result,
                Err(elapsed) = first_request => Err(elapsed.into()),
                () = stop.cancelled() => {
                    connection.as_mut().graceful_shutdown();
                    connection.await
                }
            };
            if let Err(error) = result {
                tracing::debug!(%peer, %error, "connection closed");
            }
        });
    }

    drop(listener);
    tasks.close();
    tasks.wait().await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use axum::routing::get;
    use futures::{StreamExt, stream};
    use quorate_testkit::http::http_builder;
    use std::net::SocketAddr;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    const SHORT: Duration = Duration::from_secs(1);
    const HTTP1_REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n";
    const HTTP1_PART: &[u8] = b"GET / HTTP/1.1\r\nhost: a";
    /// The preface and an empty SETTINGS frame.
    const HTTP2_START: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    /// A HEADERS frame with `GET /` on stream 1.
    const HTTP2_REQUEST: &[u8] = b"\0\0\x03\x01\x05\0\0\0\x01\x82\x86\x84";
    /// A HEADERS frame without END_HEADERS on stream 3.
    const HTTP2_PART: &[u8] = b"\0\0\x03\x01\x01\0\0\0\x03\x82\x86\x84";

    async fn start(timeouts: Timeouts) -> SocketAddr {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = tcp.local_addr().unwrap();
        let quiet_stream = async || {
            let event = stream::once(tokio::time::sleep(3 * SHORT)).map(|()| Ok::<_, std::io::Error>("event"));
            Body::from_stream(event)
        };
        let router = Router::new().route("/", get(async || "page")).route("/events", get(quiet_stream));
        tokio::spawn(serve(Listener::plain(tcp), router, timeouts, CancellationToken::new()));
        address
    }

    /// Sends `parts`, and returns how many requests were answered when the server closes the connection.
    async fn answers_until_closed(address: SocketAddr, parts: &[&[u8]]) -> usize {
        let (mut stream, mut received) = (TcpStream::connect(address).await.unwrap(), Vec::new());
        stream.write_all(&parts.concat()).await.unwrap();
        timeout(10 * SHORT, stream.read_to_end(&mut received)).await.expect("the server closes it").unwrap();
        String::from_utf8_lossy(&received).matches("page").count()
    }

    fn clients() -> [reqwest::Client; 2] {
        [http_builder().http1_only(), http_builder().http2_prior_knowledge()].map(|builder| builder.build().unwrap())
    }

    #[tokio::test]
    async fn connection_without_a_complete_request_is_closed() {
        let address = start(Timeouts { first_request: SHORT, ..Timeouts::DEFAULT }).await;
        let answers = tokio::join!(
            answers_until_closed(address, &[]),
            answers_until_closed(address, &[HTTP1_PART]),
            answers_until_closed(address, &[HTTP2_START, HTTP2_PART]),
        );
        assert_eq!(answers, (0, 0, 0));
    }

    #[tokio::test]
    async fn reused_connection_is_closed_if_the_next_headers_do_not_end() {
        let address = start(Timeouts { idle: SHORT, ping: SHORT, ..Timeouts::DEFAULT }).await;
        let answers = tokio::join!(
            answers_until_closed(address, &[HTTP1_REQUEST, HTTP1_REQUEST, HTTP1_PART]),
            answers_until_closed(address, &[HTTP2_START, HTTP2_REQUEST, HTTP2_PART]),
        );
        assert_eq!(answers, (2, 1));
    }

    #[tokio::test]
    async fn quiet_event_stream_outlasts_the_timeouts() {
        let address = start(Timeouts { first_request: SHORT, idle: SHORT, ping: SHORT }).await;
        let reads = clients().map(|client| async move {
            client.get(format!("http://{address}/events")).send().await.unwrap().text().await.unwrap()
        });
        assert_eq!(futures::future::join_all(reads).await, ["event", "event"]);
    }

    #[tokio::test]
    async fn large_cookies_are_accepted_up_to_the_header_limit() {
        let address = start(Timeouts::DEFAULT).await;
        for client in clients() {
            for (kib, status) in [(60, 200), (65, 431)] {
                let request = client.get(format!("http://{address}/")).header("cookie", "a".repeat(kib << 10));
                assert_eq!(request.send().await.unwrap().status(), status, "{kib} KiB");
            }
        }
    }
}
