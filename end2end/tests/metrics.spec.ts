// The Metrics tab, and the cluster list of a fleet that needs more than one page.
import type { Page } from "@playwright/test";
import { Api, addUser, createToken, newPassword } from "../lib/console.mjs";
import { benchTools, startEtcd } from "../lib/etcd.mjs";
import { expect, test } from "./fixtures";
import { fillLogin, live, logIn, open, shotsWideAndNarrow } from "./steps";

const chart = (page: Page, title: string) => page.getByRole("region", { name: title, exact: true });

test("the charts show each member, with gaps where there is no data", async ({ page, console: server, cluster }) => {
  const history = () => server.api.get(`/clusters/${cluster.id}/metrics`);
  const memory = async () => (await history()).series.filter(({ metric, values }) => metric === "memory_bytes" && values.some(Boolean));
  await expect.poll(memory, { timeout: 30_000 }).toHaveLength(3);
  await logIn(page, server.logins.viewer);
  await open(page, `/clusters/${cluster.id}`);
  await page.getByRole("link", { name: "Metrics", exact: true }).click();
  await expect(chart(page, "Database size and quota").getByRole("img")).toHaveAccessibleName(/lab\d+ [\d.]+ [KM]iB.*Quota \d GiB$/);
  await expect(chart(page, "Memory").getByRole("img")).toHaveAccessibleName(/^Memory: (lab\d+ [\d.]+ MiB(, )?){3}$/);
  await expect(chart(page, "Elections, operations and changes").getByRole("link", { name: /^Install demo/ })).toBeVisible();
  await expect(page.locator("metric-charts").getByRole("region").nth(5)).toBeInViewport({ ratio: 1 });
  await shotsWideAndNarrow(page, "cluster-metrics");

  await chart(page, "Memory").getByRole("button", { name: "Expand" }).click();
  const width = async () => (await chart(page, "Memory").getByRole("img").boundingBox())!.width;
  await expect.poll(width).toBeGreaterThan(1000);
  await shotsWideAndNarrow(page, "cluster-metrics-expanded");

  await page.getByRole("link", { name: "30 days" }).click();
  await expect(page.getByRole("link", { name: "30 days" })).toHaveAttribute("aria-current", "true");
  await chart(page, "Memory").locator(".u-over").hover();
  await expect(chart(page, "Memory").locator(".u-legend"), "no data is not zero").toHaveText(/^Time[\d :-]{16}(lab\d+–){3}$/);
});

test("a large fleet is paged, and a full history is drawn @soak", async ({ page, freshConsole: server }) => {
  test.setTimeout(300_000);
  const etcd = await startEtcd({ size: 3 });
  try {
    await server.stop();
    const login = { name: "ada", password: newPassword() };
    addUser(server.dataDir, login.name, "admin", login.password);
    const api = new Api(server.url, createToken(server.dataDir, login.name, "admin"));
    const { charted } = await benchTools("dev")("many_clusters", server.dataDir, 60, Date.now(), ...etcd.members.map(({ client }) => client));
    await server.start();
    await expect.poll(async () => (await api.list("/clusters")).filter(({ leader }) => leader).length, { timeout: 60_000 }).toBe(60);
    await open(page, `${server.url}/login`);
    await fillLogin(page, login.name, login.password);
    await live(page);
    const names = page.getByRole("table", { name: "Clusters" }).getByRole("rowheader").getByRole("link");
    await expect(names).toHaveCount(50);
    await page.getByRole("link", { name: "Next page" }).click();
    await expect(page.getByText("Clusters 51 to 60 of 60.")).toBeVisible();
    await page.reload();
    await live(page);
    await expect(names).toHaveCount(10);
    await shotsWideAndNarrow(page, "fleet-paged");
    for (const last of ["cluster-0059", "cluster-0000"]) {
      await page.getByRole("button", { name: "Name", exact: true }).click();
      await expect(names.last()).toHaveText(last);
    }
    await page.getByRole("searchbox", { name: "Filter clusters" }).fill("env=prod");
    await expect(names).toHaveCount(15);

    await open(page, `${server.url}/clusters/${charted}/metrics?range=30d`);
    await expect(page.locator("metric-charts").getByRole("img")).toHaveCount(8);
    await chart(page, "WAL fsync p99").locator(".u-over").hover();
    await expect(chart(page, "WAL fsync p99").locator(".u-legend")).toHaveText(/(member\d[\d.]+ ms){3}$/);
    await shotsWideAndNarrow(page, "cluster-metrics-month");
  } finally {
    await etcd.stop();
  }
});
