// The setup checklist of a new console.
import { expect, test } from "./fixtures";
import { fillLogin, live, open, shotsWideAndNarrow } from "./steps";

test("a new console shows the setup checklist until it is dismissed", async ({ page, freshConsole: server }) => {
  const { name, password } = server.addAdmin();
  await open(page, `${server.url}/login`);
  await fillLogin(page, name, password);
  await live(page);
  const checklist = page.getByRole("region", { name: "Setup checklist" });
  await expect(checklist.getByText("To do", { exact: true })).toHaveCount(8);
  await expect(page.locator(".button-primary:visible")).toHaveText(["Add hosts"]);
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
