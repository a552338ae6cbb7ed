// A key's history past compaction: times, authors and summaries, and the restore of a deleted key.
import { until } from "../lib/console.mjs";
import { etcdBinaries, run, startEtcd } from "../lib/etcd.mjs";
import { expect, refusal, test } from "./fixtures";
import { logIn, open, shotsWideAndNarrow } from "./steps";

test("a deleted key is compared and restored from its history after a compaction", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(404, "/rpc/value"));
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  const etcdctl = (...args: string[]) => run(`${etcdBinaries()}/etcdctl`, ["--endpoints", etcd.client, ...args]);
  const write = (...args: string[]): number => JSON.parse(etcdctl(...args, "-w", "json")).header.revision;
  const key = "/app/config", config = (size: number) => JSON.stringify({ pool_size: size, mode: "active" });
  let cluster: string | undefined;
  try {
    write("put", key, config(10));
    await server.api.run("adopt_cluster", { name: "history", endpoint: etcd.client, daily_backup: false });
    ({ id: cluster } = await server.api.healthy("history", 1));
    const backup = `/clusters/${cluster}/continuous-backup`;
    const recorded = (revision: number) =>
      until(`revision ${revision} in the log`, 60, async () => Number((await server.api.get(backup)).windows.at(-1)?.to_revision) >= revision);
    await server.api.call("PUT", backup, { enabled: true });
    await recorded(2);

    const seen = String(write("put", key, config(20)));
    await server.api.call("PUT", `/clusters/${cluster}/keys/value`, { key, seen, value: config(40) });
    write("del", key);
    const last = write("put", "/app/other", "1");
    await recorded(last);
    etcdctl("compact", "--physical", String(last));

    await logIn(page, server.logins.operator);
    await open(page, `/clusters/${cluster}/keys`);
    await page.getByRole("button", { name: "More", exact: true }).click();
    await page.getByRole("menuitem", { name: "Recent changes…" }).click();
    await page.getByRole("dialog", { name: "Recent changes" }).getByRole("button", { name: "History" }).click();
    const detail = page.getByRole("region", { name: "Selected key" });
    const rows = detail.getByRole("table", { name: "History" }).locator("tbody").getByRole("row");
    await expect(rows).toHaveText([
      /day \d\d:\d\d.*outside the console.*deleted/,
      /token:.*, in the console.*pool_size 20 → 40/,
      /outside the console.*pool_size 10 → 20/,
      /or earlier.*unknown.*created/,
    ]);
    await shotsWideAndNarrow(page, "keys-history-deleted");

    await rows.nth(1).getByRole("button", { name: "Restore…" }).click();
    await page.getByRole("dialog", { name: "Restore the value from rev" }).getByRole("button", { name: "Restore" }).click();
    await expect(rows.first()).toHaveText(new RegExp(`${server.logins.operator.name}, in the console.*created`));
    expect(etcdctl("get", "--print-value-only", key).trim()).toBe(config(40));

    await rows.filter({ hasText: "unknown" }).getByRole("button", { name: "Compare" }).click();
    await expect(detail.getByRole("region", { name: "Comparison" })).toContainText('"pool_size": 10');
    await shotsWideAndNarrow(page, "keys-history-compared");
  } finally {
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}`);
    await etcd.stop();
  }
});
