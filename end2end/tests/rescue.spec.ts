// Quorum is lost: two of three hosts lose power. What is left is read and ranked, a person says that the others are off, and the cluster
// begins again from the survivor; the hosts that come back are fenced.
import { until } from "../lib/console.mjs";
import { labAsync, onHost } from "../lib/lab.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectOutcome, live, logIn, open, reauthenticate, shotsWideAndNarrow } from "./steps";

test("a cluster that lost two of three hosts is rescued from the third @soak", async ({ page, console: server, wipedHosts, expectedTrouble }) => {
  test.setTimeout(600_000);
  expectedTrouble.push(...refusal(403, "/rpc/start"), ...refusal(403, "/rpc/apply_action"), ...refusal(422, "/rpc/plan"));
  const hosts = await server.api.addLabHosts(wipedHosts.map((host) => host.number));
  await server.api.install("demo", hosts);
  const { id } = await server.api.healthy("demo");
  const [survivor, ...lost] = wipedHosts;
  onHost(survivor.number, "etcdctl put /survives/a 'there'");
  const { id: taken } = await server.api.post(`/clusters/${id}/snapshots`);
  await until("a snapshot", 60, async () => (await server.api.get(`/snapshots/${taken}`)).state === "good");
  const saved = await fetch(`${server.url}/api/v1/snapshots/${taken}/file`, { headers: { authorization: `Bearer ${server.api.token}` } });
  const buffer = Buffer.from(await saved.arrayBuffer());
  await logIn(page, server.logins.admin);
  server.ageLogin(server.logins.admin.name);
  await open(page, `/clusters/${id}`);
  await live(page);
  for (const host of lost) await labAsync(["kill", host.number]);
  try {
    await expect(page.locator(".cluster-health")).toHaveText(/^No quorum/, { timeout: 60_000 });
    await expect(page.getByText("may be down, or cut off and still serving clients")).toBeVisible();
    const members = page.getByRole("region", { name: "Members", exact: true });
    await expect(members.getByRole("button", { name: "Add members" })).toBeDisabled();
    await expect(members.getByText("Adding, removing and restarting members requires quorum.")).toBeVisible();
    await shotsWideAndNarrow(page, "no-quorum");
    await page.getByRole("link", { name: "Recover cluster…" }).click();
    await expect(page.getByText("The reachable members cannot form a quorum")).toBeVisible({ timeout: 120_000 });
    await page.getByRole("heading", { name: "Surviving data" }).click();
    const left = page.getByRole("region", { name: "Surviving data" });
    await expect(left.getByRole("row", { name: new RegExp(survivor.name) })).toContainText("Running, no quorum");
    for (const host of lost) await expect(left.getByRole("row", { name: new RegExp(host.name) })).toContainText("Host unreachable");

    // One option is recommended, with its data loss; the others are folded.
    const ways = page.getByRole("region", { name: "Recovery source" });
    const recommended = ways.getByRole("group", { name: "Recommended recovery option" });
    const data = recommended.getByRole("radio", { name: `Database and WAL of ${survivor.name}` });
    await expect(data).toBeChecked();
    await expect(recommended).toContainText(/Data loss: \S/);
    await expect(ways.getByRole("radio")).toHaveCount(1);
    await ways.getByText("Other recovery options").click();

    // A file that is brought becomes a way out, beside the snapshot that was taken.
    const snapshots = ways.getByRole("radio", { name: /^Snapshot / });
    await expect(snapshots).toHaveCount(1);
    await ways.getByRole("button", { name: "Upload a snapshot…" }).click();
    const upload = page.getByRole("dialog", { name: "Upload a snapshot" });
    await upload.getByLabel("Drop a file here, or choose one").setInputFiles({ name: "brought.db", mimeType: "application/octet-stream", buffer });
    await expect(upload).toBeHidden({ timeout: 30_000 });
    await expect(snapshots).toHaveCount(2, { timeout: 60_000 });
    await expect(data).not.toBeChecked();
    await data.check();

    // Nobody goes on without hosts that nobody vouches for.
    await page.getByRole("button", { name: "Review the plan" }).click();
    await expect(page.getByText("Confirm that each unreachable host is powered off or isolated")).toBeVisible();
    for (const host of lost) await page.getByRole("checkbox", { name: new RegExp(`${host.name} is powered off`) }).check();
    await shotsWideAndNarrow(page, "rescue");
    await page.getByRole("button", { name: "Review the plan" }).click();
    await expect(page.getByRole("heading", { level: 2, name: /^Recover demo from / })).toBeVisible({ timeout: 120_000 });
    await shotsWideAndNarrow(page, "rescue-plan");
    await page.getByLabel("Name", { exact: true }).fill("demo");
    await page.getByRole("button", { name: "Recover", exact: true }).click();
    await reauthenticate(page, server.logins.admin.password);
    await expectOutcome(page.getByText("Clients are shut out"), 240_000);
    await page.getByRole("button", { name: "Open to clients" }).click();
    await page.getByRole("dialog").getByRole("button", { name: "Open to clients" }).click();
    await expectOutcome(page.getByText("Done and verified"), 120_000);
    expect(onHost(survivor.number, "etcdctl get --print-value-only /survives/a")).toContain("there");
    await page.getByRole("link", { name: "View cluster" }).click();
    await live(page);
    await expect(page.locator(".banner").getByText(/^Host not fenced: /)).toHaveCount(lost.length);
    for (const host of lost) await expect(page.getByText(`Host not fenced: ${host.name}`)).toBeVisible();
    await expect(page.getByRole("link", { name: "Fence the host…" })).toHaveCount(0);
    await page.getByText(/^\d+ planned events?$/).first().click();
    await expect(page.getByText("Quorum restored: 1 of 1 voters").first()).toBeVisible();
    await shotsWideAndNarrow(page, "not-fenced");
    // Whoever looks elsewhere is told, too.
    await page.getByRole("navigation", { name: "Cluster" }).getByRole("link", { name: "Backups" }).click();
    await expect(page.getByRole("region", { name: "Backups", exact: true })).toBeVisible();
    await expect(page.locator(".banner").getByText(/^Host not fenced: /)).toHaveCount(lost.length);
    await open(page, "/");
    await expect(page.getByRole("region", { name: "Needs attention" }).getByText(/^Host not fenced: /)).toHaveCount(lost.length);
    await shotsWideAndNarrow(page, "fleet-not-fenced");
    await open(page, `/clusters/${id}`);
    await live(page);
  } finally {
    for (const host of lost) await labAsync(["start", host.number]);
  }
  // Both come back together, and neither brings the old cluster back.
  for (const host of lost) await expect(page.getByText(`Host not fenced: ${host.name}`)).toHaveCount(0, { timeout: 180_000 });
  for (const host of lost) expect(onHost(host.number, "systemctl is-enabled etcd || true").trim()).toBe("disabled");
});
