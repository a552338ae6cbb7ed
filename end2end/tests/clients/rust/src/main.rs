//! Writes to /rust/ each second, with the endpoints and the certificate in etcdctl's environment variables.

use etcd_client::{Certificate, Client, ConnectOptions, Identity, TlsOptions};
use std::error::Error;
use std::time::Duration;
use std::{env, fs};

const TIMEOUT: Duration = Duration::from_secs(3);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut options = ConnectOptions::new().with_timeout(TIMEOUT).with_connect_timeout(TIMEOUT);
    if let Ok(ca) = env::var("ETCDCTL_CACERT") {
        let identity = Identity::from_pem(fs::read(env::var("ETCDCTL_CERT")?)?, fs::read(env::var("ETCDCTL_KEY")?)?);
        let ca = Certificate::from_pem(fs::read(ca)?);
        options = options.with_tls(TlsOptions::new().ca_certificate(ca).identity(identity));
    }
    let endpoints = env::var("ETCDCTL_ENDPOINTS")?;
    let mut client = Client::connect(Vec::from_iter(endpoints.split(',')), Some(options)).await?;

    loop {
        match client.put("/rust/beat", "x", None).await {
            Ok(_) => println!("written"),
            Err(error) => println!("error: {error}"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
