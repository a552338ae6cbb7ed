"""seed_history.py DATA_DIR STORAGE_DIR FACTOR: adds FACTOR times two years of history to a stopped console.

The console must have adopted one cluster, which is copied to make 20. With any factor, including 0, the adopted cluster
gets a full page of each list, so that responses have the same size. The files in STORAGE_DIR are empty.
"""

import hashlib
import json
import os
import sqlite3
import sys
import time
from collections.abc import Iterator
from pathlib import Path

DAY = 86_400_000
FULL_PAGE = 200
SEGMENT_MILLIS = 10_000
SEGMENTS_PER_DAY = DAY // SEGMENT_MILLIS

storage, factor = Path(sys.argv[2]), int(sys.argv[3])
now = int(time.time() * 1000)
db = sqlite3.connect(Path(sys.argv[1]) / "quorate.db")
db.row_factory = sqlite3.Row


def first_row(table: str) -> dict:
    return dict(db.execute(f"SELECT * FROM {table}").fetchone())


def insert(table: str, **row: object) -> None:
    db.execute(f"INSERT INTO {table} ({','.join(row)}) VALUES ({','.join('?' * len(row))})", tuple(row.values()))


vault = db.execute("SELECT id FROM vaults WHERE name = 'bench'").fetchone()["id"]
clusters = [first_row("clusters")["id"], *(f"c-{n}" for n in range(1, 20))]


def history(count: int, days: int = 730) -> Iterator[tuple[int, str, int]]:
    """Yields the number, cluster and time of each row, oldest first."""
    total = FULL_PAGE + count * factor
    for n in range(total):
        yield n, clusters[0 if n < FULL_PAGE else n % len(clusters)], now - days * DAY * (total - n) // total


def copy_cluster() -> None:
    cluster, member = first_row("clusters"), first_row("cluster_members")
    for copy in clusters[1:]:
        insert("clusters", **cluster | {"id": copy, "name": copy})
        insert("cluster_members", **member | {"cluster": copy})


def audit_rows(seq: int, previous: str) -> Iterator[tuple]:
    """Continues the hash chain; see docs/internals/storage.md."""
    for n, _, at in history(700_000):
        name = f"{time.strftime('%Y%m%d-%H%M%S', time.gmtime(at // 1000))}-cluster-{n % 20}-etcd-backup.db"
        actor = ("anna", "192.0.2.7") if n % 50 == 0 else ("console", "")
        action, detail = ("snapshot.delete", "expired by the schedule's retention") if n % 2 else ("snapshot.take", "by schedule, to offsite")
        row = (str(seq + n + 1), str(at), *actor, action, name, "ok", detail)
        fields = b"".join([len(field).to_bytes(8, "big") + field.encode() for field in (previous, *row)])
        previous = hashlib.sha256(b"quorate audit row 1\0" + fields).hexdigest()
        yield *row, previous


def add_audit_log() -> None:
    head = db.execute("SELECT seq, hash FROM audit ORDER BY seq DESC LIMIT 1").fetchone()
    db.executemany("INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?, ?, 1, ?)", audit_rows(*head))


def add_operations() -> None:
    adoption, host = first_row("operations"), first_row("hosts")["id"]
    # The plan of a typical operation is larger than that of an adoption.
    adoption |= {"seq": None, "plan_json": adoption["plan_json"].ljust(20_000), "view_json": adoption["view_json"].ljust(20_000)}
    for n, cluster, at in history(1000):
        insert("operations", **adoption | {"id": f"op-{n}", "cluster": cluster, "started_at": at, "updated_at": at})
        insert("operation_hosts", operation=f"op-{n}", host=host, held=0)
        insert("approvals", **{column: adoption[column] for column in ("cluster_name", "kind", "class", "title")}, id=f"ap-{n}",
               cluster=cluster, digest="", params="{}", view=adoption["view_json"], user="u-anna", requested_by="anna", reason="",
               requested_at=at, expires_at=at, state="approved", decided_by="otto", decided_at=at, operation=f"op-{n}")


def add_events() -> None:
    finding = json.dumps({"code": "frequent_elections", "severity": "warning", "subject": "", "evidence": "4 elections.", "fix": None})
    for _, cluster, at in history(2000, days=89):
        insert("alerts", cluster=cluster, cluster_name="bench", labels="[]", finding=finding, started_at=at, resolved_at=at)
        insert("cluster_events", cluster=cluster, at=at, kind="leader_changed", text="member0 is the leader")


def add_snapshot(key: str, cluster: str, at: int, origin: dict, revision: int) -> None:
    name = f"{at}-{key}-etcd-backup.db"
    insert("snapshots", id=key, vault=vault, cluster=cluster, of_cluster=cluster, cluster_name="bench", name=name, state="good", at=at,
           actor="console", origin=json.dumps(origin), member="member0", etcd_cluster="1", version="3.5.16", revision=revision, bytes=0,
           expected=0, sha256=hashlib.sha256().hexdigest(), content='{"keys": "1", "digest": ""}', encrypted=0, protected=0,
           problem="")
    for suffix in ("", ".manifest.json", ".configurations.json"):
        os.mknod(f"{storage}/{name}{suffix}")


def add_drill(key: str, cluster: str, at: int) -> None:
    insert("drills", id=key, snapshot="sn-0", snapshot_name="etcd-backup.db", cluster=cluster, of_cluster=cluster, at=at, ended_at=at,
           recovered_millis=900, problem="", actor="console")


def add_backups() -> None:
    for n, cluster, at in history(1200):
        add_snapshot(f"sn-{n}", cluster, at, {"from": "asked"}, 1)
    for n, cluster, at in history(2000):
        add_drill(f"dr-{n}", cluster, at)
    for cluster in clusters:
        add_snapshot(f"sn-{cluster}", cluster, now, {"from": "asked"}, 1)
        add_drill(f"dr-{cluster}", cluster, now)


def add_log(cluster: str) -> None:
    """Adds a stopped continuous backup with one base snapshot per day. It covers at least the hour that its page shows."""
    timeline, count = f"tl-{cluster}", max(26_000 * factor, 360)
    for n in range(count):
        at, revision = now - (count - n) * SEGMENT_MILLIS, n + 2
        if n % SEGMENTS_PER_DAY == 0:
            base = f"sn-{cluster}-{n}"
            add_snapshot(base, cluster, at, {"from": "continuous", "timeline": timeline}, revision - 1)
        insert("log_segments", cluster=cluster, timeline=timeline, first_revision=revision, last_revision=revision, first_at=at, last_at=at,
               vault=vault, puts=1, deletes=0, encrypted=0, bytes=0)
        os.mknod(f"{storage}/log_{timeline}_{revision:020}_{revision:020}_{at}_{at}_1_0.seg")
    insert("continuous_backups", cluster=cluster, vault=vault, enabled=0, retention_hours=8760, state=json.dumps({"compared_base": base}))


db.execute("PRAGMA journal_mode = OFF")
copy_cluster()
add_audit_log()
add_operations()
add_events()
add_backups()
for recorded in clusters[:2]:
    add_log(recorded)
db.execute("UPDATE vaults SET last_scan = NULL")
db.commit()
db.close()
