// Copies of the console's own database: none at first, which is said; made by a press, then by themselves; a viewer only looks.
import type { Page } from "@playwright/test";
import { expect, refusal, test } from "./fixtures";
import { live, logIn, open, shotsWideAndNarrow } from "./steps";

const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

test("the console's own database is copied by a press and by itself", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/set_console_schedule"));
  await logIn(page, server.logins.admin);
  await open(page, "/backups");
  await live(page);
  const panel = region(page, "Console backups");
  await expect(panel.getByText("The console has never been backed up")).toBeVisible();
  await panel.getByRole("link", { name: "View console backups" }).click();

  const copies = region(page, "Console backups");
  await expect(copies.getByText("No console backups yet")).toBeVisible();
  await page.getByRole("button", { name: "Back up now" }).click();
  await expect(copies.getByRole("row", { name: /console-\d{8}-\d{6}-cb-/ })).toContainText("good");
  await expect(copies.getByText(/^Last console backup /)).toBeVisible();
  await expect(copies.getByText("Console backups are not scheduled")).toBeVisible();

  const form = region(page, "Schedule");
  await expect(form.getByText("is a directory on the console machine")).toBeVisible();
  await form.getByLabel("Back up the console automatically").check();
  await form.getByLabel("Backups to keep").fill("0");
  await form.getByRole("button", { name: "Save" }).click();
  await expect(form.getByText("Keep 1 to 1000 backups")).toBeVisible();
  await form.getByLabel("Backups to keep").fill("7");
  await expect(form.getByText(/^Next: /)).toBeVisible();
  await form.getByRole("button", { name: "Save" }).click();
  await expect(copies.getByText("Console backups are not scheduled")).toHaveCount(0);
  await shotsWideAndNarrow(page, "console-copies");
  await page.reload();
  await expect(form.getByLabel("Backups to keep")).toHaveValue("7");
  await expect(form.getByLabel("Back up the console automatically")).toBeChecked();
});

test("who may not manage backups sees how the console's copies stand, and no buttons @smoke", async ({ page, console: server }) => {
  await logIn(page, server.logins.viewer);
  await open(page, "/settings/backups");
  await expect(region(page, "Console backups")).toBeVisible();
  await expect(page.getByRole("button", { name: "Back up now" })).toHaveCount(0);
  await expect(region(page, "Schedule")).toHaveCount(0);
});
