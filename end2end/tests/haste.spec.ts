// A user in a hurry, who taps twice, pastes spaces and uses Go to.
import { expect, test } from "./fixtures";
import { fillLogin, live, open } from "./steps";

test("a pasted space breaks no name, and a double tap confirms nothing @phone", async ({ page, freshConsole: server }) => {
  const login = server.addAdmin();
  await open(page, `${server.url}/login`);
  await fillLogin(page, ` ${login.name}\u00a0`, login.password);
  await live(page);
  await open(page, `${server.url}/settings/users`);
  await page.getByRole("region", { name: "Invite a user" }).getByLabel("Name").pressSequentially(" bo ");
  await page.getByRole("button", { name: "Invite", exact: true }).click();
  await page.getByRole("button", { name: "Done" }).click();
  await page.getByRole("row", { name: /^bo / }).getByRole("button", { name: "Edit" }).click();

  // The time between the presses is set, so that a busy machine cannot stretch it.
  const animations = await page.context().newCDPSession(page);
  const revoke = page.getByRole("button", { name: "Revoke invitation…" });
  await revoke.click({ trial: true });
  await animations.send("Animation.setPlaybackRate", { playbackRate: 0 });
  await revoke.click();
  const confirm = page.getByRole("dialog").last().locator(".button-danger");
  await expect(confirm).not.toHaveText("Revoke invitation…");
  await confirm.evaluate((button) => button.getAnimations().forEach((animation) => (animation.currentTime = 300)));
  await confirm.click({ force: true });
  await expect(confirm).toHaveAttribute("aria-busy", "false");

  await animations.send("Animation.setPlaybackRate", { playbackRate: 1 });
  await confirm.click({ timeout: 10_000 });
  await expect(page.getByRole("row", { name: /^bo / })).toHaveCount(0);
});
