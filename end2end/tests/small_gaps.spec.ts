// Page titles, renaming, running values, the labels of charts, and the audit report on a phone.
import { startEtcd } from "../lib/etcd.mjs";
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { dropSession, expectNoSidewaysScroll, live, logIn, open, openTab, shots, shotsWideAndNarrow } from "./steps";

test("each page of a cluster and of the settings has its own title", async ({ page, console: server, cluster }) => {
  await logIn(page, server.logins.admin);
  const ends = ["", "operations", "keys", "leases", "metrics", "activity", "logs", "backups", "maintenance", "security", "applications/new", "config", "connect"];
  const settings = ["", "/users", "/single-sign-on", "/tokens", "/ssh-key", "/notifications", "/backups"];
  const paths = [...ends.map((end) => `/clusters/${cluster.id}${end && "/"}${end}`), ...settings.map((end) => `/settings${end}`), "/backups", "/operations"];
  const titles = await page.evaluate((paths) => Promise.all(paths.map(async (path) => (await (await fetch(path)).text()).match(/<title>(.*?)</)![1])), paths);
  expect([...new Set(titles)]).toEqual(titles);

  await open(page, `/clusters/${cluster.id}/add-member`);
  await expect(page).toHaveTitle("Add members · demo · Quorate");
  await page.locator(".cluster-context").getByRole("link", { name: "demo" }).click();
  await expect(page).toHaveTitle("Overview · demo · Quorate");
  await openTab(page, "Backups");
  await expect(page).toHaveTitle("Backups · demo · Quorate");
});

test("a cluster is renamed in all open pages, but not during an operation", async ({ page, context, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/set_cluster_name"));
  const rename = (name: string) => server.api.call("PUT", `/clusters/${cluster.id}/name`, { name });
  await logIn(page, server.logins.admin);
  const fleet = await context.newPage();
  await open(fleet, "/");
  await live(fleet);
  await open(page, `/clusters/${cluster.id}/config`);
  await page.bringToFront();
  await page.getByRole("button", { name: "Rename…" }).click();
  const dialog = page.getByRole("dialog", { name: "Rename cluster" });
  await dialog.getByLabel("Name").fill("two words");
  await dialog.getByRole("button", { name: "Rename" }).click();
  await expect(dialog).toContainText("a space is not allowed");
  await shotsWideAndNarrow(page, "cluster-rename");
  try {
    await dialog.getByLabel("Name").fill("orders");
    await dialog.getByRole("button", { name: "Rename" }).click();
    await expect(page.getByRole("heading", { level: 1 })).toHaveText("orders");
    await expect(page).toHaveTitle("Config · orders · Quorate");
    await fleet.bringToFront();
    await expect(fleet.getByRole("table", { name: "Clusters" }).getByRole("link", { name: "orders" })).toBeVisible();

    const refusals: Promise<string>[] = [];
    const onStep = () => refusals.length || refusals.push(rename("billing").catch(String));
    await server.api.run("rolling_restart", { cluster: cluster.id }, { onStep });
    expect(await refusals[0]).toMatch(/409.*is unfinished/);
  } finally {
    await fleet.close();
    await rename(cluster.name);
  }
});

test("the export dialog says what the file lacks, and Esc closes it at once", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/export"));
  const [value, key] = [`/clusters/${cluster.id}/keys/value`, "/registry/secrets/a"];
  const { revision } = await server.api.call("PUT", value, { key, seen: "0", value: "x" });
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}/keys`);
  await page.getByRole("button", { name: "More", exact: true }).click();
  await page.getByRole("menuitem", { name: "Export…", exact: true }).click();
  const dialog = page.getByRole("dialog", { name: "Export keys" });
  await dialog.getByLabel("Prefix (empty for all keys)").fill("/regsitry/");
  await dialog.getByText("Download", { exact: true }).click();
  await expect(dialog).toContainText("no key starts with /regsitry/");

  await dialog.getByLabel("Prefix (empty for all keys)").fill("/registry/");
  await Promise.all([page.waitForEvent("download"), dialog.getByText("Download", { exact: true }).click()]);
  await expect(dialog).toContainText("The file lacks 1 masked key.");
  await shots(page, "export-notice");
  await page.keyboard.press("Escape");
  await expect(dialog).toBeHidden();
  await server.api.call("DELETE", `${value}?key=${key}&seen=${revision}`);
});

test("Add members plans for the host in the current address", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/plan"));
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${cluster.id}/add-member`);
  for (const { id } of cluster.hosts.slice(0, 2)) {
    // The router handles a click on a link, and keeps the page.
    const follow = (href: string) => {
      const link = document.body.appendChild(Object.assign(document.createElement("a"), { href }));
      link.click();
      link.remove();
    };
    const [response] = await Promise.all([page.waitForResponse("**/rpc/plan"), page.evaluate(follow, `/clusters/${cluster.id}/add-member?host=${id}`)]);
    expect(response.request().postData()).toContain(id);
  }
});

test("no link leads to a copy that the user cannot make, or to a removed cluster", async ({ page, console: server, cluster }) => {
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  const users: { id: string; name: string }[] = await server.api.list("/users");
  const rules = `/users/${users.find(({ name }) => name === server.logins.operator.name)!.id}/key-rules`;
  const adoption = await server.api.run("adopt_cluster", { name: "other", endpoint: etcd.client });
  const { id } = await server.api.healthy("other", 1);
  try {
    await server.api.call("PUT", `/clusters/${id}/keys/value`, { key: "/only/here", seen: "0", value: "1" });
    await server.api.call("PUT", rules, [
      { cluster: cluster.id, prefix: "/only/", read: true, write: false, delete: false },
      { cluster: id, prefix: "/only/", read: true, write: true, delete: false },
    ]);
    await logIn(page, server.logins.operator);
    await open(page, `/clusters/${id}/compare-keys?prefix=/only/`);
    await page.getByRole("button", { name: "Compare", exact: true }).click();
    await expect(page.getByRole("link", { name: /^Copy from/ })).toHaveText([`Copy from ${cluster.name} to other…`]);
  } finally {
    await dropSession(page);
    await server.api.call("PUT", rules, []);
    await server.api.call("DELETE", `/clusters/${id}`);
    await etcd.stop();
  }

  await logIn(page, server.logins.admin);
  await open(page, `/operations/${adoption.summary.id}`);
  await expect(page.locator(".note-title", { hasText: /^Done/ })).toBeVisible();
  await expect(page.locator(`a[href^="/clusters/${id}"]`)).toHaveCount(0);
});

test("Config shows the running value beside a pending one", async ({ page, console: server, cluster }) => {
  const setQuota = (bytes: number) => onHost(cluster.hosts[1].number, `sed -i 's/^quota-backend-bytes:.*/quota-backend-bytes: ${bytes}/' /etc/etcd/etcd.conf`);
  await logIn(page, server.logins.admin);
  try {
    setQuota(2 ** 32);
    await open(page, `/clusters/${cluster.id}/config`);
    const quota = page.getByRole("table", { name: "Settings" }).getByRole("row", { name: "quota-backend-bytes" });
    await expect(quota).toContainText(/4294967296 .*Restart pending\s*Running with\s*2147483648 /);
    await shotsWideAndNarrow(page, "config-pending");
  } finally {
    setQuota(2 ** 31);
  }
});

test("the labels of a chart are above its lines", async ({ page, console: server, cluster }) => {
  await expect.poll(async () => (await server.api.get(`/clusters/${cluster.id}/metrics`)).series.some(({ values }) => values.some(Boolean))).toBe(true);
  await logIn(page, server.logins.viewer);
  await page.addInitScript(() => {
    const { fillText } = CanvasRenderingContext2D.prototype;
    CanvasRenderingContext2D.prototype.fillText = function (text, x, y) {
      if (text.startsWith("Install")) this.canvas.dataset.labelMiddle = String(y / devicePixelRatio);
      fillText.call(this, text, x, y);
    };
  });
  await open(page, `/clusters/${cluster.id}/metrics?range=24h`);
  const chart = page.getByRole("region", { name: "Memory", exact: true });
  await expect(chart.locator("canvas")).toHaveAttribute("data-label-middle");
  const plotTop = await chart.locator(".u-over").evaluate((plot: HTMLElement) => plot.offsetTop);
  expect(Number(await chart.locator("canvas").getAttribute("data-label-middle")) + 8).toBeLessThanOrEqual(plotTop);
  await shotsWideAndNarrow(page, "chart-labels");
});

test("the audit report describes schedules in words, and fits a phone", async ({ page, console: server, cluster }) => {
  const [{ id: vault }] = await server.api.list("/vaults");
  const schedules = `/clusters/${cluster.id}/schedules`;
  const { id } = await server.api.post(schedules, { vault, cron: "30 2 * * *", time_zone: "UTC", retention: {}, enabled: true });
  try {
    await logIn(page, server.logins.admin);
    await page.setViewportSize({ width: 390, height: 844 });
    await open(page, "/report");
    await expect(page.getByRole("region", { name: "Backups", exact: true })).toContainText("Every day at 02:30 (UTC)");
    await expectNoSidewaysScroll(page);
    const hiddenWidths = await page.locator(".report-scroll").evaluateAll((boxes) => boxes.map((box) => box.scrollWidth - box.clientWidth));
    expect(Math.max(...hiddenWidths)).toBe(0);
    await shots(page, "report");
  } finally {
    await server.api.call("DELETE", `${schedules}/${id}`);
  }
});
