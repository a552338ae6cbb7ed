// Journeys with many hosts (a hundred are the lab test's business): pasted with labels, trusted by known_hosts lines, looked at together, found, grouped and labelled; and
// what one of them has to tell. They are a few machines whose sshds listen on many ports.
import { readFileSync } from "node:fs";
import { expect, test, type LabHost } from "./fixtures";
import { authorize, lab, onHost } from "../lib/lab.mjs";
import { live, logIn, open, shots, shotsWideAndNarrow } from "./steps";
import type { Page } from "@playwright/test";

const PORTS = 10;
/** Three machines with so many, and four where nothing listens. */
const ALL = 3 * PORTS + 4;
const LAB = process.env.LAB_DIR ?? "/var/lib/quorate-lab";

/** The lines of a known_hosts file for all of its ports. */
function knownHosts(hosts: LabHost[]) {
  const lines = readFileSync(`${LAB}/known_hosts`, "utf8").split("\n");
  return hosts.flatMap((host) => lines.filter((line) => line.startsWith(`${host.address} `)).flatMap((line) =>
    Array.from({ length: PORTS }, (_, n) => `[${host.address}]:${3001 + n}${line.slice(host.address.length)}`))).join("\n");
}

const rows = (page: Page) => page.getByRole("table", { name: "Hosts" }).locator("tbody tr:not(.table-group)");
const filter = (page: Page) => page.getByRole("searchbox", { name: "Filter hosts" });

test("many hosts are added, trusted, looked at, found, grouped and labelled @soak", async ({ page, console: server, wipedHosts }) => {
  for (const host of wipedHosts) lab(["ports", host.number, PORTS]);
  authorize(wipedHosts.map((host) => host.number), (await server.api.get("/ssh-key")).public_key);
  onHost(wipedHosts[2].number, "printf '#!/bin/sh\\n[ $1 = -m ] && echo riscv64 || exec /bin/uname $1\\n' >/usr/local/bin/uname && chmod +x /usr/local/bin/uname");
  const lines = wipedHosts.flatMap((host, rack) =>
    Array.from({ length: PORTS }, (_, n) => `ops@${host.address}:${3001 + n} db${rack}-${String(n + 1).padStart(2, "0")} rack=${rack} env=${n % 2 ? "test" : "prod"}`));
  // Nothing listens there.
  lines.push(...[1, 2, 3, 4].map((n) => `ops@${wipedHosts[0].address}:400${n} off${n}`));

  await logIn(page, server.logins.admin);
  await open(page, "/hosts/add");
  await page.getByLabel("Hosts", { exact: true }).fill(lines.join("\n"));
  await page.getByRole("button", { name: `Add ${ALL} hosts` }).click();
  await expect(page).toHaveURL(/\/hosts$/);
  await live(page);
  await expect(rows(page)).toHaveCount(ALL);
  const waiting = page.getByRole("link", { name: /^host key not trusted \d+$/ });
  await expect(waiting).toHaveText(`host key not trusted ${3 * PORTS}`, { timeout: 120_000 });
  await expect(page.locator("section.note")).toHaveCount(8);
  await expect(page.getByText(/^Verification is pending for another \d+ hosts, shown after you verify these\.$/)).toBeVisible();

  await page.getByRole("button", { name: "Verify with known_hosts…" }).click();
  const paste = page.getByRole("dialog", { name: "Verify host keys with known_hosts" });
  await paste.getByLabel("known_hosts entries").fill(knownHosts(wipedHosts));
  await paste.getByRole("button", { name: /Verify/ }).click();
  await expect(waiting).toHaveCount(0, { timeout: 60_000 });

  // All of them are looked at by themselves now; asked for again, it can be followed and cancelled.
  // A frozen host keeps the checks from finishing first.
  lab(["pause", wipedHosts[0].number]);
  await page.getByRole("button", { name: "Check all" }).click();
  const progress = page.getByRole("progressbar", { name: "Hosts checked" });
  await expect(progress).toBeVisible();
  await expect(page.getByText(new RegExp(`^\\d+ of ${ALL} hosts checked`))).toBeVisible();
  await Promise.all([page.waitForResponse(/cancel_host_sweep/), page.getByRole("button", { name: "Cancel" }).click()]);
  lab(["resume", wipedHosts[0].number]);
  await expect(page.getByText(new RegExp(`^Cancelled: \\d+ of ${ALL} hosts checked`))).toBeVisible();
  await expect(progress).toHaveCount(0);
  await shots(page, "hosts-many-checked");

  const wrong = page.getByRole("list", { name: "Not ready" });
  await expect(wrong.getByRole("link", { name: `architecture ${PORTS}` })).toBeVisible({ timeout: 180_000 });
  await expect(wrong.getByRole("link", { name: "SSH connection failed 4" })).toBeVisible();
  await wrong.getByRole("link", { name: `architecture ${PORTS}` }).click();
  await expect(page).toHaveURL(/\?q=check%3Darch$/);
  await expect(rows(page)).toHaveCount(PORTS);
  await expect(page.getByText(`${ALL - PORTS} hosts hidden by the filter.`)).toBeVisible();

  await filter(page).fill("db rack= 3001");
  await expect(rows(page)).toHaveCount(3);
  await filter(page).press("Enter");
  await page.getByRole("list", { name: "Group by" }).getByRole("link", { name: "rack" }).click();
  await expect(page).toHaveURL(/\?q=db%20rack%3D%203001&by=rack$/);
  await expect(page.locator(".table-group")).toHaveText([/^rack=0 · 1 host/, /^rack=1 · 1 host/, "rack=2 · 1 host, 1 not ready"]);
  await shotsWideAndNarrow(page, "hosts-many-grouped");

  await page.getByRole("button", { name: "Label 3 shown…" }).click();
  const label = page.getByRole("dialog", { name: "Label 3 hosts" });
  await label.getByLabel("Remove").fill("rack");
  await label.getByLabel("Set").fill("env=stage team=db");
  await shotsWideAndNarrow(page, "hosts-many-label");
  await label.getByRole("button", { name: "Label", exact: true }).click();
  await expect(label).toBeHidden();
  await expect(page.getByText("Labels updated on 3 hosts")).toBeVisible();
  await page.reload();
  await expect(filter(page)).toHaveValue("db rack= 3001");
  await expect(rows(page)).toHaveCount(0);
  await filter(page).fill("env=stage");
  await expect(rows(page)).toHaveCount(3);
  await expect(rows(page).first()).toContainText("team=db");

  // The wizards' list has the same filter, which never hides what was chosen.
  await open(page, "/clusters/install");
  const choices = page.getByRole("checkbox", { name: /^(db|off)/ });
  await expect(choices).toHaveCount(ALL);
  await filter(page).fill("rack=0 free env=test");
  await expect(choices).toHaveCount(PORTS / 2);
  await page.getByRole("checkbox", { name: /^db0-02 / }).check();
  await filter(page).fill("env=stage");
  await expect(choices).toHaveCount(4);
  await shotsWideAndNarrow(page, "install-filtered");
});

test("a host tells what happened to it, live @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  expectedTrouble.push(/answer: 422 .*set_host_labels/, /console: .*422.*set_host_labels/);
  const [host] = await server.api.addLabHosts([wipedHosts[0].number]);
  await logIn(page, server.logins.admin);
  await open(page, `/hosts/${host.id}`);
  await live(page);
  const history = page.getByRole("region", { name: "History" });
  await expect(history.getByRole("listitem")).toHaveText([/Host key trusted: SHA256:.* by token:e2e-admin/, /Added as ops@/]);

  await page.getByRole("button", { name: "Labels…" }).click();
  const labels = page.getByRole("dialog", { name: "Labels" });
  await labels.getByLabel("Labels").fill("rack");
  await labels.getByRole("button", { name: "Save" }).click();
  await expect(labels.getByText("use key=value")).toBeVisible();
  await labels.getByLabel("Labels").fill("rack=4a env=prod");
  await labels.getByRole("button", { name: "Save" }).click();
  await expect(page.getByRole("list", { name: "Labels" })).toHaveText("env=prodrack=4a");
  await expect(history.getByRole("listitem").first()).toHaveText(/^Labels: env=prod, rack=4a · by e2e-admin/);

  const running = server.api.install("history", [host]);
  const operation = history.getByRole("link", { name: /^Install history/ });
  await expect(operation).toBeVisible();
  await expect(history.getByRole("listitem").first()).toContainText("Running");
  await running;
  await expect(history.getByRole("listitem").filter({ hasText: "Install history" })).toContainText("· Done");
  await expect(history.getByRole("listitem").first()).toContainText("etcd 3.5.16 installed");
  await shotsWideAndNarrow(page, "host-history");
  await operation.click();
  await expect(page).toHaveURL(/\/operations\/op-/);
  await server.api.healthy("history", 1);
});
