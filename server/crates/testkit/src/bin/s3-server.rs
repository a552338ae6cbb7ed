//! An S3 server for the browser tests. It prints its settings as one line of JSON, and runs until its input ends.

use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, SECRET_ACCESS_KEY, Server};

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let server = Server::start().await;
    let settings = serde_json::json!({
        "port": server.address.port(), "bucket": BUCKET, "directory": server.bucket(), "key": ACCESS_KEY_ID, "secret": SECRET_ACCESS_KEY,
    });
    println!("{settings}");
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop)
}
