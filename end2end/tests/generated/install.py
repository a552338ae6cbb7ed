"""Installs a cluster, downloads a snapshot and uploads it again, with a client from openapi-python-client."""

import sys
import time

from quorate_client import AuthenticatedClient, models
from quorate_client.api.clusters import list_clusters
from quorate_client.api.hosts import list_hosts
from quorate_client.api.operations import get_operation, make_plan, start_operation
from quorate_client.api.snapshots import (
    download_snapshot,
    get_snapshot,
    take_snapshot,
    upload_snapshot,
)

client = AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2])


def call(endpoint, **arguments):
    response = endpoint.sync_detailed(client=client, **arguments)
    assert response.status_code < 300, response.content
    return response.parsed


members = [models.InstallMember(host=host.id) for host in call(list_hosts)]
params = models.InstallParams(name="generated", members=members)
kind = models.PlanInstallClusterKind.INSTALL_CLUSTER
plan = call(make_plan, body=models.PlanInstallCluster(kind=kind, params=params))

request = models.StartRequest(kind=plan.kind, params=plan.params, digest=plan.digest)
operation = call(start_operation, body=request).operation
while call(get_operation, id=operation).summary.state == "running":
    time.sleep(0.2)

[cluster] = call(list_clusters)
snapshot = call(take_snapshot, id=cluster.id, body=models.TakeSnapshot())
while call(get_snapshot, id=snapshot.id).state == "taking":
    time.sleep(0.2)

file = call(download_snapshot, id=snapshot.id)
print(snapshot.id, call(upload_snapshot, body=file, cluster=cluster.id, name="copy.db").id)
