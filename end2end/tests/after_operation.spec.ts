// The verdicts on the applications after an operation.
import { startEtcd } from "../lib/etcd.mjs";
import { expect, test } from "./fixtures";
import { logIn, open, shotsWideAndNarrow } from "./steps";

const base64 = (text: string) => Buffer.from(text).toString("base64");

test("an operation's page shows which applications are back, silent or unknown", async ({ page, console: server }) => {
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  let cluster: string | undefined;
  const put = async (key: string, value = "{}") => {
    const response = await fetch(`${etcd.client}/v3/kv/put`, { method: "POST", body: JSON.stringify({ key: base64(key), value: base64(value) }) });
    expect(response.ok, key).toBe(true);
  };
  const row = (name: string) => page.getByRole("region", { name: "Applications", exact: true }).getByRole("row", { name });
  try {
    await put("/service/pg/config", '{"ttl":5}');
    for (const key of ["/service/pg/initialize", "/service/pg/members/db1", "/service/pg/members/db2", "/orders/1", "/rates/eur"]) await put(key);
    await server.api.run("adopt_cluster", { name: "checked", endpoint: etcd.client, daily_backup: false });
    ({ id: cluster } = await server.api.healthy("checked", 1));
    await server.api.run("set_authentication", { cluster, enabled: true, ignore_client_checks: true });
    const { summary } = await server.api.run("set_authentication", { cluster, enabled: false });

    await logIn(page, server.logins.viewer);
    await open(page, `/operations/${summary.id}`);
    await expect(row("Patroni in /service/pg/")).toContainText("No activity from nodes db1 and db2");
    await put("/orders/2");
    await put("/service/pg/members/db1");
    await expect(row("/orders/")).toContainText("Back");
    await shotsWideAndNarrow(page, "applications-waiting");

    await expect(row("Patroni in /service/pg/")).toContainText("Silent", { timeout: 90_000 });
    await expect(row("Patroni in /service/pg/")).toContainText("No activity from node db2. Its login probably");
    await expect(row("/rates/")).toContainText("Unknown");
    await expect(page.getByText("Done, but an application is silent")).toBeVisible();
    await shotsWideAndNarrow(page, "applications-verdicts");

    await open(page, `/clusters/${cluster}`);
    await expect(page.getByText("is back with only 1 of 2 nodes").first()).toBeVisible();
    await shotsWideAndNarrow(page, "application-silent");

    await open(page, `/operations/${summary.id}`);
    await put("/service/pg/members/db2");
    await expect(row("Patroni in /service/pg/")).toContainText("Active again: nodes db1 and db2");
    await expect(page.getByText("Done and verified")).toBeVisible();
  } finally {
    // The page must not ask for a cluster that is gone.
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}?accept=ca_key,root_login`);
    await etcd.stop();
  }
});
