//! An in-process console and its HTTP clients. Time comes from a test clock, so no test needs to sleep.

use quorate_core::Console;
use quorate_core::actor::Actor;
use quorate_core::clock::{Clock, TestClock};
use quorate_core::config::{AwsChain, Config};
use quorate_core::permit::act;
use quorate_domain::auth::tokens::CreateToken;
use quorate_domain::auth::users::UserSummary;
use quorate_domain::{Role, Scope, UserId};
use quorate_server::serve;
use quorate_server::settings::Settings;
use quorate_store::{MasterKey, Store};
use quorate_testkit::app::is_active;
use quorate_testkit::etcd::{SETTLE_TIMEOUT, VERSION, link_etcd_binaries};
use quorate_testkit::s3;
use quorate_testkit::until::until_some;
use reqwest::redirect::Policy;
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use secrecy::{ExposeSecret, SecretString};
use serde_json::Value;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A password that passes every rule.
pub const PASSWORD: &str = "tide lamp orbit fig";

/// A running console.
pub struct App {
    pub console: Console,
    pub clock: TestClock,
    pub address: SocketAddr,
    pub stop: CancellationToken,
    pub server_task: JoinHandle<()>,
    dir: TempDir,
}

impl App {
    /// A console without users.
    pub async fn start() -> Self {
        Self::with_settings(|_| {}).await
    }

    /// Starts a console without users, with modified settings.
    pub async fn with_settings(configure: impl FnOnce(&mut Settings)) -> Self {
        let dir = tempfile::Builder::new().prefix("q").tempdir().expect("directory");
        Self::open(dir, TestClock::default(), configure).await
    }

    /// A console on a data directory that may already have content.
    pub async fn open(dir: TempDir, clock: TestClock, configure: impl FnOnce(&mut Settings)) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("port");
        let address = listener.local_addr().expect("address");
        let mut settings = Settings { data_dir: dir.path().to_owned(), listen: address, ..Settings::default() };
        configure(&mut settings);
        let key = MasterKey::load_or_create(dir.path(), None).expect("key");
        let store = Store::open(dir.path(), key).await.expect("store");
        let shared: Arc<dyn Clock> = Arc::new(clock.clone());
        link_etcd_binaries(dir.path(), VERSION);
        let mut config = Config::new(dir.path().to_owned());
        // Tests must not download releases from the internet.
        config.etcd_download_url = "http://127.0.0.1:1".into();
        config.audit_sinks = settings.audit_sinks().expect("sinks");
        // Only keys in the environment, so that no test contacts a metadata service.
        let environment = [
            ("AWS_ACCESS_KEY_ID", s3::ACCESS_KEY_ID),
            ("AWS_SECRET_ACCESS_KEY", s3::SECRET_ACCESS_KEY),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
        config.aws_chain = AwsChain::new(&settings.aws_credential_buckets, environment.into());
        let console = Console::new(store, shared, config);
        console.start().await.expect("console");
        let stop = CancellationToken::new();
        let (server_console, server_stop) = (console.clone(), stop.clone());
        let server_task = tokio::spawn(async move {
            serve::run(listener, server_console, &settings, server_stop).await.expect("serve");
        });
        Self { console, clock, address, stop, server_task, dir }
    }

    /// Starts a console with one user per role, each named after the role.
    pub async fn with_users() -> Self {
        let app = Self::start().await;
        for role in Role::ALL {
            app.add_user(role.as_str(), role).await;
        }
        app
    }

    pub async fn add_user(&self, name: &str, role: Role) {
        self.console.auth.add_user(name, role, SecretString::from(PASSWORD)).await.expect("user");
    }

    pub async fn user(&self, name: &str) -> UserSummary {
        let permit = self.console.auth.permit::<act::ViewUsers>(&Actor::cli(), Scope::Global).await.expect("permit");
        let users = self.console.auth.users(&permit).await.expect("users");
        users.into_iter().find(|user| user.name == name).expect(name)
    }

    pub async fn user_id(&self, name: &str) -> UserId {
        self.user(name).await.id
    }

    /// Creates a token, as the command line does, for the user that is named after `role`.
    pub async fn token(&self, role: Role, destructive: bool) -> String {
        let new_token = CreateToken { destructive, ..CreateToken::new(role.as_str(), role) };
        let created = self.console.auth.create_token_for(Some(role.as_str()), new_token).await;
        created.expect("token").1.expose_secret().to_owned()
    }

    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Calls the API with `token` and returns the status and JSON body. A null `body` is not sent.
    pub async fn api(&self, token: &str, method: Method, path: &str, body: Value) -> (StatusCode, Value) {
        let mut request = Client::new().request(method, self.url(&format!("/api/v1{path}"))).bearer_auth(token);
        if !body.is_null() {
            request = request.json(&body);
        }
        send_json(request).await
    }

    /// Waits until an operation is done. Fails at once, with the reason, if it pauses or ends in another state.
    pub async fn wait_until_done(&self, token: &str, operation: &str) {
        let path = format!("/operations/{operation}");
        let summary = until_some(SETTLE_TIMEOUT, "the operation pauses or ends", async || {
            let (_, detail) = self.api(token, Method::GET, &path, Value::Null).await;
            (!is_active(&detail)).then(|| detail["summary"].clone())
        })
        .await;
        assert_eq!(summary["state"], "done", "{summary}");
    }

    /// Opens a second connection to the console's database, as the command line does.
    pub async fn open_store(&self) -> Store {
        let key = MasterKey::load_or_create(self.dir.path(), None).expect("key");
        Store::open(self.dir.path(), key).await.expect("store")
    }

    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().to_owned()
    }

    /// Returns a client that keeps cookies and does not follow redirects.
    pub fn browser(&self) -> Browser<'_> {
        let client = Client::builder().cookie_store(true).redirect(Policy::none()).timeout(Duration::from_secs(20));
        Browser { app: self, client: client.build().expect("client") }
    }

    /// Returns a browser that is logged in as `name`.
    pub async fn logged_in(&self, name: &str) -> Browser<'_> {
        let browser = self.browser();
        let response = browser.log_in(name, PASSWORD).await;
        assert_eq!(response.status(), StatusCode::OK, "{}", response.text().await.unwrap_or_default());
        browser
    }

    /// Returns the audit records as `action|outcome|actor|object|detail`, newest first.
    pub async fn audit_log(&self) -> Vec<String> {
        let token = self.token(Role::Admin, false).await;
        let response = Client::new().get(self.url("/api/v1/audit?limit=1000")).bearer_auth(token).send().await;
        let page: Value = response.expect("audit").json().await.expect("json");
        let events = page["events"].as_array().expect("events").clone();
        let text = |event: &Value, key: &str| event[key].as_str().unwrap_or_default().to_owned();
        events
            .iter()
            .map(|e| ["action", "outcome", "actor", "object", "detail"].map(|key| text(e, key)).join("|"))
            .collect()
    }
}

impl Drop for App {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// A client with a cookie jar.
pub struct Browser<'a> {
    app: &'a App,
    pub client: Client,
}

impl Browser<'_> {
    pub fn get(&self, path: &str) -> RequestBuilder {
        self.client.get(self.app.url(path)).header("accept", "text/html").header("sec-fetch-site", "none")
    }

    pub async fn page(&self, path: &str) -> Response {
        self.get(path).send().await.expect(path)
    }

    /// Loads `url` as a navigation from another site.
    pub async fn cross_site_get(&self, url: &str) -> Response {
        let request = self.client.get(url).header("accept", "text/html").header("sec-fetch-site", "cross-site");
        request.send().await.expect(url)
    }

    /// Calls a server function with a JSON argument.
    pub async fn rpc(&self, name: &str, body: Value) -> Response {
        let request = self.client.post(self.app.url(&format!("/rpc/{name}"))).json(&body);
        self.same_site(request).send().await.expect(name)
    }

    /// Calls a server function with a form-encoded body.
    pub async fn form(&self, name: &str, fields: &[(&str, &str)]) -> Response {
        let body: Vec<String> = fields.iter().map(|(k, v)| format!("{k}={}", v.replace(' ', "+"))).collect();
        let request = self.client.post(self.app.url(&format!("/rpc/{name}")));
        let request = request.header("content-type", "application/x-www-form-urlencoded").body(body.join("&"));
        self.same_site(request).send().await.expect(name)
    }

    pub async fn log_in(&self, name: &str, password: &str) -> Response {
        self.form("login", &[("name", name), ("password", password)]).await
    }

    /// Returns the name of the logged-in user, or `None` without a session.
    pub async fn user_name(&self) -> Option<String> {
        let response = self.rpc("session", serde_json::json!({})).await;
        let session: Value = response.json().await.expect("session");
        session["name"].as_str().map(str::to_owned)
    }

    fn same_site(&self, request: RequestBuilder) -> RequestBuilder {
        request
            .header("accept", "application/json")
            .header("sec-fetch-site", "same-origin")
            .header("origin", format!("http://{}", self.app.address))
    }
}

/// Sends the request and returns the status and JSON body. The body is null if it is not JSON.
pub async fn send_json(request: RequestBuilder) -> (StatusCode, Value) {
    let response = request.send().await.expect("an answer");
    (response.status(), response.json().await.unwrap_or(Value::Null))
}

/// Polls `condition` until it is true. The timeout is generous, so that a busy machine does not fail the test.
pub async fn until<F: Future<Output = bool>>(description: &str, mut condition: impl FnMut() -> F) {
    let wait = async {
        let mut tick = tokio::time::interval(Duration::from_millis(20));
        while !condition().await {
            tick.tick().await;
        }
    };
    assert!(tokio::time::timeout(SETTLE_TIMEOUT, wait).await.is_ok(), "not in time: {description}");
}
