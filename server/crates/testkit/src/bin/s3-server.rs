//! An S3 server for the browser tests. It prints its settings as one line of JSON, and runs until its input ends.
//! An argument selects the IP address.

use quorate_testkit::s3::{ACCESS_KEY_ID, BUCKET, Requirements, SECRET_ACCESS_KEY, Server};

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let server =
        Server::start_with_requirements(Requirements { address: std::env::args().nth(1), ..Requirements::default() })
            .await;
    let settings = serde_json::json!({
        "port": server.address.port(), "bucket": BUCKET, "directory": server.bucket(), "key": ACCESS_KEY_ID, "secret": SECRET_ACCESS_KEY,
    });
    println!("{settings}");
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop)
}
