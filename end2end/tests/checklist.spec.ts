// The setup checklist of a new console.
import { addUser, newPassword } from "../lib/console.mjs";
import { expect, test } from "./fixtures";
import { fillLogin, live, open, shotsWideAndNarrow } from "./steps";

test("a new console shows the setup checklist until it is dismissed", async ({ page, freshConsole: server }) => {
  const password = newPassword();
  addUser(server.dataDir, "ada", "admin", password);
  await open(page, `${server.url}/login`);
  await fillLogin(page, "ada", password);
  await live(page);
  const checklist = page.getByRole("region", { name: "Setup checklist" });
  await expect(checklist.getByText("To do", { exact: true })).toHaveCount(6);
  await expect(checklist.getByRole("link", { name: "Add a notification channel" })).toHaveAttribute("href", "/settings/notifications");

  await checklist.getByRole("button", { name: "Mark as saved" }).click();
  await expect(checklist.getByRole("listitem").last()).toHaveText(/Done\s*Save the master key$/);
  await shotsWideAndNarrow(page, "checklist");

  await checklist.getByRole("button", { name: "Dismiss checklist" }).click();
  await expect(checklist).toHaveCount(0);
  await open(page, server.url);
  await expect(page.getByText("No clusters yet")).toBeVisible();
  await expect(checklist).toHaveCount(0);
});
