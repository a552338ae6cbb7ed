// A member whose host is dead leaves; what is left to be done there is shown, and done by the console when the host is back.
import { labAsync, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, live, logIn, open, reauthenticate, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

test("what a removal leaves on a dead host is shown, and gone once the host is back", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  // The password is asked for again.
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await server.api.install("demo", hosts);
  const { id } = await server.api.healthy("demo");
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await open(page, `/clusters/${id}`);
  await live(page);
  const leader = (await page.locator(".cluster-facts").innerText()).match(/^leader (lab\d)/)![1];
  const index = wipedHosts.findIndex((host) => host.name !== leader);
  const dead = wipedHosts[index];
  const note = page.getByText(`Cleanup pending: when ${dead.name} is reachable, the console will stop and disable etcd and move its data aside`);
  const plan = page.getByRole("region", { name: "Plan", exact: true });
  const name = plan.getByLabel("Name", { exact: true });
  const remove = plan.getByRole("button", { name: "Remove", exact: true });
  await labAsync(["kill", dead.number]);
  try {
    await expect(page.locator(".cluster-health")).toHaveText(/^At risk/, { timeout: 30_000 });
    await page.getByRole("row", { name: dead.name }).getByRole("button", { name: "Remove" }).click();
    await expect(page.getByText(/When its host is back online, the console stops and disables etcd/)).toBeVisible({ timeout: 60_000 });
    // The two remaining voters tolerate no failure, so the name must be typed.
    await expect(remove).toBeDisabled();
    await name.fill("demo");
    await remove.click();
    await reauthenticate(page, server.logins.admin.password);
    await expectOutcome(page.getByText("Done and verified"), 120_000);
    await page.getByRole("link", { name: "View cluster" }).click();
    await expect(note).toBeVisible();
    await shotsWideAndNarrow(page, "open-task");
    await open(page, `/hosts/${hosts[index].id}`);
    await expect(note).toBeVisible();
    // Its review can be opened before, and says why nothing can be done yet.
    await page.getByRole("link", { name: "Retry now" }).click();
    await expect(page.getByRole("heading", { level: 1, name: /Finish/ })).toBeVisible();
    await expect(page.locator("[aria-busy=true]")).toHaveCount(0, { timeout: 60_000 });
    await shotsWideAndNarrow(page, "finish-removal");
    await open(page, `/hosts/${hosts[index].id}`);
    await page.getByRole("button", { name: "Discard task…" }).click();
    await expect(page.getByRole("dialog", { name: "Discard this task?" })).toBeVisible();
    await page.getByRole("dialog", { name: "Discard this task?" }).getByRole("button", { name: "Cancel" }).click();
  } finally {
    await labAsync(["start", dead.number]);
  }
  await expect(note).toHaveCount(0, { timeout: 120_000 });
  expect(onHost(dead.number, "systemctl is-enabled etcd; ls /var/lib/etcd").trim()).toMatch(/^disabled\naside-\S+$/);

  // The cluster page offers the free host, and one click opens the plan that adds it.
  const finishAndReturn = async () => {
    await reauthenticateIfAsked(page, page.locator(".run-status"), server.logins.admin.password);
    await expectOutcome(page.getByText("Done and verified"), 120_000);
    await page.getByRole("link", { name: "View cluster" }).click();
    await expect(page.locator(".cluster-health")).toHaveText("Healthy: 3 of 3 voters, can lose 1", { timeout: 30_000 });
  };
  await open(page, `/clusters/${id}`);
  let release = () => {};
  const held = new Promise<void>((resolve) => (release = resolve));
  await page.route("**/rpc/plan", async (route) => {
    await held;
    await route.continue();
  }, { times: 1 });
  const polled = page.waitForResponse("**/rpc/planning_progress");
  await page.getByRole("group", { name: "Available hosts" }).getByRole("link", { name: `Add ${dead.name}` }).click();
  await expect(page.getByRole("status").filter({ hasText: "Creating the plan" })).toBeVisible();
  await expect(page.getByRole("button", { name: "Review the plan" })).toHaveCount(0);
  expect(await (await polled).json()).toEqual({ connecting: [], running: [] });
  await shotsWideAndNarrow(page, "planning");
  release();
  await expect(plan.getByRole("heading", { level: 2, name: `demo: add ${dead.name}` })).toBeVisible({ timeout: 60_000 });
  await plan.getByRole("button", { name: "Add", exact: true }).click();
  await finishAndReturn();

  // Removing a fourth member needs no typed name. A learner that never starts needs no fourth host.
  // etcd rejects new members until all voters have been connected for five seconds.
  await expect(() => void onHost(dead.number, `etcdctl member add spare --learner --peer-urls=http://${dead.address}:2390`)).toPass({ timeout: 30_000 });
  await page.getByRole("row", { name: "(not started)" }).getByRole("button", { name: "Remove" }).click();
  await expect(remove).toBeEnabled({ timeout: 60_000 });
  await expect(name).toHaveCount(0);
  await remove.click();
  await finishAndReturn();
  await expect(page.getByRole("row", { name: "(not started)" })).toHaveCount(0);
});
