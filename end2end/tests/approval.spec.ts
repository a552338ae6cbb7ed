// Journey: two persons. A colleague is invited, takes a second factor, is narrowed and denied; then a cluster gets the two-person rule,
// one asks, the other reviews the same plan and approves, and both switch the rule off again.
import { addUser, cli } from "../lib/console.mjs";
import { expect, refusal, test } from "./fixtures";
import { PASSWORD, enrol, invite, logInWith, onClusters, redeem, setClusterRole } from "./people";
import { expectNoSidewaysScroll, expectOutcome, hydrated, live, logIn, open, reauthenticate, reauthenticateIfAsked, shotsWideAndNarrow, openTab } from "./steps";

test("what can destroy is asked for by one and started by another @soak", async ({ page, browser, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(403, "/rpc/"));
  const name = `second-${Date.now() % 1e6}`;
  const admin = server.logins.admin;
  await logIn(page, admin);
  server.ageLogin(admin.name);
  const theirs = await redeem(browser, server.url, await invite(page, name, "admin", admin.password));
  server.ageLogin(name);
  const recovery = await enrol(theirs);
  const sendCode = async () => {
    const dialog = theirs.getByRole("dialog", { name: "Confirm your password" });
    await dialog.getByLabel("Code").fill(recovery.pop()!);
    await reauthenticate(theirs, PASSWORD);
  };

  // Narrowed on one cluster: what a viewer may not is not offered there, and refused.
  const setRole = async (role: string) => {
    await setClusterRole(page, name, cluster.name, role);
    await expect(theirs.getByText("Your session has ended")).toBeVisible({ timeout: 20_000 });
    await logInWith(theirs, name, recovery.pop()!);
    await onClusters(theirs);
    server.ageLogin(name);
  };
  await setRole("viewer");
  await open(theirs, `/clusters/${cluster.id}`);
  await expect(theirs.getByRole("button", { name: "Actions", exact: true })).toHaveCount(0);
  const rule = { data: { cluster: cluster.id, on: true, reason: "denied" }, headers: { origin: server.url } };
  expect((await theirs.request.post(`${server.url}/rpc/set_two_person_rule`, rule)).status()).toBe(403);
  await setRole("");

  // The rule, and a request that waits.
  await open(page, "/approvals");
  await expect(page.getByText("No approval requests")).toBeVisible();
  await shotsWideAndNarrow(page, "approvals-none");
  const switchRule = async (press: string, reason: string) => {
    await open(page, `/clusters/${cluster.id}`);
    await openTab(page, "Config");
    await page.getByRole("button", { name: "Two-person rule…" }).click();
    const dialog = page.getByRole("dialog", { name: "Two-person rule" });
    await dialog.getByRole("button", { name: press }).click();
    await reauthenticateIfAsked(page, dialog.getByText(/Enter a reason/), admin.password);
    await expect(dialog.getByText(/Enter a reason/)).toBeVisible();
    await dialog.getByLabel("Reason").fill(reason);
    await dialog.getByRole("button", { name: press }).click();
  };
  expectedTrouble.push(...refusal(422, "/rpc/"));
  await switchRule("Enable", "this is prod");
  await expect(page.getByText("Two-person rule enabled")).toBeVisible();
  await openTab(page, "Maintenance");
  await page.getByRole("link", { name: "Rolling restart" }).click();
  const review = page.getByRole("region", { name: "Plan", exact: true });
  await expect(review.getByText("Approval required")).toBeVisible({ timeout: 60_000 });
  await review.getByLabel("Reason").fill("new kernel");
  await shotsWideAndNarrow(page, "review-second-person");
  await review.getByRole("button", { name: "Request approval" }).click();
  await expect(page.getByText("Awaiting approval")).toBeVisible({ timeout: 60_000 });
  await expect(page).toHaveURL(/\/approvals\/ap-/);
  await expect(page.getByRole("button", { name: "Withdraw…" })).toBeVisible();
  await expect(page.getByRole("button", { name: "Approve…" })).toHaveCount(0);
  await shotsWideAndNarrow(page, "approval-own");

  // The other one finds it where operations are, and reviews the very same plan.
  await open(theirs, `/clusters/${cluster.id}`);
  await theirs.getByRole("link", { name: "1 request is awaiting approval" }).click();
  await expect(theirs.getByRole("heading", { name: "Pending approval requests" })).toBeVisible();
  await theirs.getByRole("link", { name: /restart 3 members/ }).first().click();
  await expect(theirs.getByText("new kernel")).toBeVisible();
  await hydrated(theirs);
  await live(theirs);
  await expect(theirs.getByText("The plan has not changed since the request was submitted.")).toBeVisible({ timeout: 60_000 });
  await shotsWideAndNarrow(theirs, "approval");
  await theirs.getByRole("button", { name: "Approve…" }).click();
  const approve = theirs.getByRole("dialog", { name: "Approve this request?" });
  await approve.getByLabel("Reason").fill("agreed");
  await approve.getByRole("button", { name: "Approve" }).click();
  await sendCode();
  await expect(theirs).toHaveURL(/\/operations\/op-/, { timeout: 60_000 });
  await expect(theirs.getByText(new RegExp(`approved by ${name}`))).toBeVisible();
  await expect(page.getByText(`Approved by ${name}`)).toBeVisible();
  await expectOutcome(theirs.getByText("Done and verified"), 120_000);
  await shotsWideAndNarrow(theirs, "operation-approved");

  // The other one says no, and why; asked again, both switch it off.
  await switchRule("Request to disable", "it is in the way");
  await expect(page).toHaveURL(/\/approvals\/ap-/);
  await open(theirs, new URL(page.url()).pathname);
  await theirs.getByRole("button", { name: "Reject…" }).click();
  const reject = theirs.getByRole("dialog", { name: "Reject this request?" });
  await reject.getByLabel("Reason").fill("not before the evening");
  await reject.getByRole("button", { name: "Reject" }).click();
  await expect(page.getByText(`Rejected by ${name}`)).toBeVisible();
  await expect(page.getByRole("region", { name: "Request", exact: true })).toContainText("not before the evening");
  await switchRule("Request to disable", "the day is over");
  await expect(page).toHaveURL(/\/approvals\/ap-/);
  await open(theirs, new URL(page.url()).pathname);
  await theirs.getByRole("button", { name: "Approve…" }).click();
  await approve.getByLabel("Reason").fill("good night");
  await approve.getByRole("button", { name: "Approve" }).click();
  const asked = theirs.getByRole("dialog", { name: "Confirm your password" });
  await expect(asked.or(theirs.getByText("Two-person rule disabled"))).toBeVisible();
  if (await asked.isVisible()) await sendCode();
  await expect(theirs.getByText("Two-person rule disabled")).toBeVisible();
  await expect(page.getByText(`Approved by ${name}`)).toBeVisible();
  await open(page, `/clusters/${cluster.id}`);
  await expect(page.getByText(/disabled the two-person rule: the day is over/)).toBeVisible();
  await theirs.context().close();
});

test("a second admin reviews the plan of a request and rejects it @smoke", async ({ page, console: server, cluster }) => {
  const reviewer = { name: `reviewer-${Date.now() % 1e6}`, password: PASSWORD };
  addUser(server.dataDir, reviewer.name, "admin", reviewer.password);
  await server.api.call("PUT", `/clusters/${cluster.id}/two-person-rule`, { on: true, reason: "production" });
  try {
    const kind = "rolling_restart";
    const { params, digest, confirm } = await server.api.post("/plans", { kind, params: { cluster: cluster.id } });
    const { request } = await server.api.post("/operations", { kind, params, digest, confirm, reason: "new kernel" });
    await logIn(page, reviewer);
    await open(page, `/approvals/${request}`);
    await expect(page.getByText("new kernel")).toBeVisible();
    await expect(page.getByText("The plan has not changed since the request was submitted.")).toBeVisible({ timeout: 60_000 });
    await shotsWideAndNarrow(page, "approval-review");
    await page.getByRole("button", { name: "Reject…" }).click();
    const reject = page.getByRole("dialog", { name: "Reject this request?" });
    await reject.getByLabel("Reason").fill("not today");
    await reject.getByRole("button", { name: "Reject" }).click();
    await expect(page.getByText(`Rejected by ${reviewer.name}`)).toBeVisible();
  } finally {
    cli(["cluster", "two-person-rule-off", cluster.name, "--reason", "the test is over", "--data-dir", server.dataDir]);
  }
});

test("what was decided is listed on a phone @phone", async ({ page, console: server }) => {
  await logIn(page, server.logins.viewer);
  await open(page, "/approvals");
  await expect(page.getByRole("heading", { level: 1, name: "Approvals" })).toBeVisible();
  await expectNoSidewaysScroll(page);
});
