// The console's SSH key is changed for another one on every host, and what was left behind is finished.
import { labAsync, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, logIn, open, reauthenticate, reauthenticateIfAsked, shotsWideAndNarrow } from "./steps";

test("another SSH key takes the place of the old one, and a host that was off gets it later @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  // The password is asked for again.
  expectedTrouble.push(...refusal(403, "/rpc/start"));
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  const off = wipedHosts[2];
  const { fingerprint, public_key: old } = await server.api.get("/ssh-key");
  /** How often a host's login knows a key, given by its public line. */
  const known = (host: { number: number }, line: string) => onHost(host.number, "cat /home/ops/.ssh/authorized_keys").split(line.split(" ")[1]).length - 1;
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await open(page, "/settings/ssh-key");
  await shotsWideAndNarrow(page, "ssh-keys");
  await labAsync(["kill", off.number]);
  try {
    await page.getByRole("link", { name: "Rotate key…" }).click();
    await expect(page.getByRole("heading", { level: 2, name: /^Rotate the console's SSH key/ })).toBeVisible({ timeout: 60_000 });
    await shotsWideAndNarrow(page, "rotate-ssh-key");
    await page.getByRole("button", { name: "Rotate", exact: true }).click();
    await reauthenticate(page, server.logins.admin.password);
    await expectOutcome(page.getByText("Each step's output shows the result for each host."), 120_000);
    await expect(page.getByText(`${off.name} still uses the console's previous SSH key`, { exact: true })).toBeVisible();
    for (const host of wipedHosts.slice(0, 2)) expect(known(host, old), host.name).toBe(0);
    await shotsWideAndNarrow(page, "rotate-ssh-key-done");
  } finally {
    await labAsync(["start", off.number]);
  }
  await page.getByRole("link", { name: "View SSH keys" }).click();
  const own = page.getByRole("region", { name: "SSH key", exact: true });
  await expect(own).toContainText("SHA256:");
  await expect(own).not.toContainText(fingerprint);
  await shotsWideAndNarrow(page, "ssh-keys-left");

  const finish = page.getByRole("link", { name: "Finish rotation…" });
  await finish.click();
  await page.getByRole("button", { name: "Finish", exact: true }).click({ timeout: 60_000 });
  await reauthenticateIfAsked(page, page.locator(".run-status"), server.logins.admin.password);
  await expectOutcome(page.getByText("Each step's output shows the result for each host."), 120_000);
  await page.getByRole("link", { name: "View SSH keys" }).click();
  await expect(page.getByRole("heading", { name: "Other SSH keys" })).toBeVisible();
  await expect(finish).toHaveCount(0);
  const { public_key } = await server.api.get("/ssh-key");
  for (const host of wipedHosts) expect([known(host, public_key), known(host, old)], host.name).toEqual([1, 0]);
  expect(hosts).toHaveLength(3);
});
