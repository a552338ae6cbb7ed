// Deletes the data of a removed member from the browser.
import { labAsync, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, reauthenticate, shotsWideAndNarrow } from "./steps";

test("a cleanup deletes a removed member's data while another host is down @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  test.setTimeout(420_000);
  expectedTrouble.push(...refusal(403, "/rpc/start"), ...refusal(422, "/rpc/"));
  const [, down, former] = wipedHosts;
  await server.api.install("demo", await server.api.addLabHosts(wipedHosts.map((host) => host.number)));
  const { id, members } = await server.api.healthy("demo");
  const member = members.find(({ name }: { name: string }) => name === former.name).id;
  await server.api.run("remove_member", { cluster: id, member }, { confirm: "demo" });

  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await open(page, `/clusters/${id}/maintenance`);
  await page.getByRole("link", { name: "Clean up old files…" }).click();
  const data = page.getByRole("region", { name: former.name }).getByRole("checkbox", { name: /^Old member data, \d/ });
  const review = page.getByRole("button", { name: "Review the plan" });
  await review.click();
  await expect(page.getByText("Select at least one item")).toBeVisible();
  await expect(page.getByRole("checkbox", { name: "Select those without consequences" })).toBeVisible();
  await page.getByRole("checkbox", { name: "Select all" }).check();
  await expect(data).toBeChecked();
  await expect(page.getByText("Select at least one item")).toBeHidden();
  await shotsWideAndNarrow(page, "cleanup");

  await labAsync(["kill", down.number]);
  try {
    await open(page, "/hosts");
    await page.getByRole("link", { name: "Clean up…" }).click();
    await expect(page.getByText(`The files on ${down.name} could not be listed.`)).toBeVisible({ timeout: 90_000 });
    await data.check();
    await expect(page.getByText(/^Selected: 1 item,/)).toBeVisible();
    await shotsWideAndNarrow(page, "cleanup-host-down");

    await review.click();
    const start = page.getByRole("button", { name: "Delete", exact: true });
    await expect(start).toBeDisabled({ timeout: 60_000 });
    await shotsWideAndNarrow(page, "cleanup-plan");
    await page.getByLabel("Name", { exact: true }).fill("demo");
    await start.click();
    await reauthenticate(page, server.logins.admin.password);
    await expectOutcome(page.getByText("Each step's output lists the deleted files."), 60_000);
  } finally {
    await labAsync(["start", down.number]);
  }
  expect(onHost(former.number, "ls -A /var/lib/etcd").trim()).toBe("");
});
