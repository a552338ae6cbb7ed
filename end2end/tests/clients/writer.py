"""Writes to /python/ each second, with the endpoints and the certificate in etcdctl's environment variables."""

import os
import time
from urllib.parse import urlsplit

from pyetcd import Endpoint, MultiEndpointEtcd3Client


def endpoint(url: str) -> Endpoint:
    parts = urlsplit(url)
    credentials = None
    if parts.scheme == "https":
        files = (os.environ[f"ETCDCTL_{name}"] for name in ("CACERT", "KEY", "CERT"))
        credentials = MultiEndpointEtcd3Client.get_secure_creds(*files)
    # By default, the library avoids a failed member for five minutes.
    return Endpoint(parts.hostname, parts.port, secure=credentials is not None, creds=credentials, time_retry=5)


def main() -> None:
    endpoints = [endpoint(url) for url in os.environ["ETCDCTL_ENDPOINTS"].split(",")]
    client = MultiEndpointEtcd3Client(endpoints, timeout=3, failover=True)
    while True:
        try:
            client.put("/python/beat", "x")
            print("written", flush=True)
        except Exception as error:  # noqa: BLE001 - the library also raises Exception itself
            print(f"error: {error!r}".replace("\n", " "), flush=True)
        time.sleep(1)


if __name__ == "__main__":
    main()
