// A host's maintenance lock, and a reboot of all hosts.
import { lab, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, reauthenticateIfAsked, shotsWideAndNarrow, openTab } from "./steps";

test("a user locks a host, and reboots all hosts after accepting a risk @soak", async ({ page, console: server, cluster, expectedTrouble }) => {
  test.setTimeout(300_000);
  expectedTrouble.push(...refusal(403, "/rpc/start"), ...refusal(409, "/rpc/apply_action"));
  const [host] = cluster.hosts;
  const members = page.getByRole("region", { name: "Members", exact: true });
  onHost(host.number, "touch /run/reboot-required");
  await server.api.post(`/hosts/${host.id}/facts`);
  await logIn(page, server.logins.admin);
  await open(page, "/hosts");
  await expect(page.getByRole("row").filter({ hasText: host.name })).toContainText("Reboot required");
  await shotsWideAndNarrow(page, "reboot-required");

  await open(page, `/clusters/${cluster.id}`);
  await members.getByRole("row").filter({ hasText: host.name }).getByRole("button", { name: /Actions/ }).click();
  await page.getByRole("link", { name: "Begin maintenance" }).click();
  await page.getByRole("button", { name: "Begin maintenance" }).click();
  await expect(page.getByRole("button", { name: "End maintenance" })).toBeVisible({ timeout: 60_000 });
  await expect(page.getByRole("group", { name: "Operation actions" }).getByRole("button")).toHaveText(["End maintenance"]);
  await shotsWideAndNarrow(page, "host-lock");
  await page.getByRole("button", { name: "End maintenance" }).click();
  await expect(page.getByText(/requires a reboot for its updates/)).toBeVisible({ timeout: 30_000 });
  await expect(page.getByRole("button", { name: "End without a reboot" })).toBeVisible();

  lab(["kill", host.number]);
  await open(page, `/clusters/${cluster.id}`);
  await expect(page.getByText("2 of 3 voters").first()).toBeVisible({ timeout: 30_000 });
  await expect(members).toContainText(/In maintenance since [\d:]+.*, by /);
  await expect(page.getByText("Member down")).toHaveCount(0);
  await expect(page.locator(".timeline > li", { hasText: `maintenance of ${host.name}` }).locator(".timeline-folded")).toContainText(`${host.name} became unreachable`);
  await shotsWideAndNarrow(page, "in-maintenance");
  lab(["start", host.number]);
  await server.api.post(`/hosts/${host.name}/maintenance/end`);

  onHost(host.number, "mount --bind /var/lib/etcd /var/lib/etcd");
  await openTab(page, "Maintenance");
  await page.getByRole("link", { name: "Reboot hosts" }).click();
  await page.getByLabel("Another tool mounts the data disk at boot").check();
  await shotsWideAndNarrow(page, "reboot-refused");
  await page.getByRole("button", { name: "Update the plan" }).click();
  await page.getByRole("button", { name: "Reboot", exact: true }).click();
  await reauthenticateIfAsked(page, page.getByRole("progressbar", { name: "Steps completed" }), server.logins.admin.password);
  await expectOutcome(page.getByText("Done and verified"), 120_000);
  await shotsWideAndNarrow(page, "reboot-done");
});
