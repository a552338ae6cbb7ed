// Leases: hundreds of them a page at a time, each with the time that it has; one is found by its id, kept alive, and ended with its keys.
import { startEtcd } from "../lib/etcd.mjs";
import { expect, test } from "./fixtures";
import { logIn, open, shotsWideAndNarrow } from "./steps";

const COUNT = 250;
/** Ids as etcd takes them; the page shows them in hex. */
const id = (n: number) => 0x100000 + n;
const base64 = (text: string) => Buffer.from(text).toString("base64");

test("hundreds of leases are paged, one is found by its id and ended with its keys", async ({ page, console: server }) => {
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  let cluster: string | undefined;
  const ask = async (path: string, body: object) => {
    const answer = await fetch(`${etcd.client}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
    expect(answer.ok, path).toBe(true);
  };
  try {
    for (let n = 0; n < COUNT; n += 1) await ask("lease/grant", { TTL: "3600", ID: String(id(n)) });
    for (let n = 0; n < 30; n += 1) await ask("kv/put", { key: base64(`/sessions/${n}`), value: base64("x"), lease: String(id(n < 12 ? 0 : n)) });
    await server.api.run("adopt_cluster", { name: "leased", endpoint: etcd.client });
    ({ id: cluster } = await server.api.healthy("leased", 1));
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster}/leases`);
    const panel = page.getByRole("region", { name: "Leases" });
    const leases = panel.locator(".lease");
    await expect(panel.getByRole("heading", { name: `${COUNT} leases` })).toBeVisible();
    await expect(leases).toHaveCount(100);
    await shotsWideAndNarrow(page, "leases");

    const pages = page.getByRole("navigation", { name: "Lease pages" });
    for (const [press, words, count] of [["Next", "101 to 200", 100], ["Next", "201 to 250", 50], ["Previous", "101 to 200", 100]] as const) {
      await pages.getByRole("button", { name: press }).click();
      await expect(pages.getByRole("status")).toHaveText(`${words} of ${COUNT}`);
      await expect(leases).toHaveCount(count);
      await expect(leases.filter({ hasText: / left of 1 h/ })).toHaveCount(count);
      await expect(leases.filter({ hasText: "expired" })).toHaveCount(0);
    }

    // The first one is on another page.
    await panel.getByLabel("Lease ID", { exact: true }).fill("nonsense");
    await panel.getByRole("button", { name: "Find" }).click();
    await expect(panel.getByText(/^Enter a lease ID in hexadecimal or decimal/)).toBeVisible();
    await panel.getByLabel("Lease ID", { exact: true }).fill(id(0).toString(16));
    await panel.getByRole("button", { name: "Find" }).click();
    await expect(leases.first()).toContainText("12 keys attached");
    await leases.first().getByRole("button", { name: "Renew" }).click();
    await expect(leases.first()).toContainText(/ left of 1 h/);
    await leases.first().getByRole("button", { name: "Revoke…" }).click();
    const dialog = page.getByRole("dialog", { name: "Revoke this lease?" });
    await expect(dialog.getByText("12 keys will be deleted.", { exact: false })).toBeVisible();
    await expect(dialog.getByRole("button", { name: "Revoke" })).toBeDisabled();
    await dialog.getByLabel("Type the number of keys to confirm").fill("12");
    await dialog.getByRole("button", { name: "Revoke" }).click();
    await expect(panel.getByRole("heading", { name: `${COUNT - 1} leases` })).toBeVisible();
    expect((await server.api.get(`/clusters/${cluster}/keys?prefix=/sessions/&limit=100`)).entries).toHaveLength(18);

    // A new one, and a key that is hung on it.
    await panel.getByLabel("New lease TTL (seconds)").fill("600");
    await panel.getByRole("button", { name: "Grant" }).click();
    await expect(leases.first()).toContainText(/ left of 10 min/);
    const granted = await leases.first().locator(".copy-id").getAttribute("title");
    await open(page, `/clusters/${cluster}/keys?key=/sessions/29`);
    const key = page.getByRole("region", { name: "Selected key" });
    await key.getByRole("button", { name: "Edit" }).click();
    await key.getByLabel("Lease", { exact: true }).selectOption({ label: "Attach another lease…" });
    await key.getByLabel("Lease ID").fill(granted!);
    await key.getByRole("button", { name: "Save", exact: true }).click();
    await expect(key.getByText(`lease ${granted} expires in`)).toBeVisible();
  } finally {
    // The page must not ask for a cluster that is gone.
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}`);
    await etcd.stop();
  }
});
