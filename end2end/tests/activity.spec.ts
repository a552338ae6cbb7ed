// The Activity tab names a client and the keys that it writes.
import { addressOf, onHost } from "../lib/lab.mjs";
import { expect, test } from "./fixtures";
import { expectAccessible, logIn, open, shotsWideAndNarrow, openTab } from "./steps";

test("the Activity tab shows a writer, its prefix and the console's own traffic", async ({ page, console: server, cluster }) => {
  const [first, second] = cluster.hosts;
  const etcdctl = `etcdctl --endpoints=${addressOf(first.number)}:2379`;
  onHost(second.number, `systemd-run --unit=writer sh -c 'while sleep 0.5; do ${etcdctl} put "/jobs/<b>/state" private; done'`);

  try {
    await logIn(page, server.logins.viewer);
    await open(page, `/clusters/${cluster.id}`);
    await openTab(page, "Metrics");
    await page.getByRole("link", { name: "Activity", exact: true }).click();

    const table = (name: string) => page.getByRole("table", { name, exact: true });
    await expect(table("Clients")).toContainText(`${addressOf(second.number)} (`, { timeout: 30_000 });
    await expect(table("Clients")).toContainText("this console");
    await expect(table("Busiest prefixes")).toContainText("/jobs/<b>/");
    await expect(table("Members").getByRole("row")).toHaveCount(4);
    await expect(page.getByRole("main")).not.toContainText("private");
    await expectAccessible(page);
    await shotsWideAndNarrow(page, "activity");
  } finally {
    onHost(second.number, `systemctl stop writer; ${etcdctl} del --prefix /jobs/`);
  }
  await expect(page.getByRole("region", { name: "Busiest keys", exact: true })).toContainText("No writes", { timeout: 30_000 });
});
