import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, refusal, test } from "./fixtures";
import { logIn, open, shots, shotsWideAndNarrow } from "./steps";

test("an admin adds, tests, edits and removes a notification channel", async ({ page, console: server, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/save_channel"), ...refusal(502, "/rpc/test_channel"));
  let status = 500;
  const received: string[] = [];
  const webhook = createServer((request, response) => {
    received.push(`${request.url} ${request.headers.authorization}`);
    response.writeHead(status, { connection: "close" }).end();
  }).listen(0, "127.0.0.1").unref();
  await once(webhook, "listening");

  await logIn(page, server.logins.admin);
  await open(page, "/settings/notifications");
  await expect(page.getByText("No notification channels")).toBeVisible();
  await page.getByRole("button", { name: "Add channel" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Name", { exact: true }).fill("On call");
  await dialog.getByLabel("Type").selectOption("Email");
  await dialog.getByLabel("URL", { exact: true }).fill(`http://127.0.0.1:${(webhook.address() as AddressInfo).port}/secret-path`);
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog.getByText("Enter smtp://HOST")).toBeVisible();
  await shots(page, "notification-editor");
  await dialog.getByLabel("Type").selectOption("Webhook");
  await dialog.getByLabel("Cluster labels").fill("env=prod");
  await dialog.getByText("Authentication and TLS").click();
  await dialog.getByLabel("Password", { exact: true }).fill("token");
  await dialog.getByRole("button", { name: "Save" }).click();

  const row = page.getByRole("row", { name: /On call/ });
  await expect(row).toContainText("untested");
  await row.getByRole("button", { name: "Test" }).click();
  await expect(page.getByText(/On call has been failing since .* HTTP 500/)).toBeVisible();
  await expect(page.getByText("secret-path")).toHaveCount(0);
  await shotsWideAndNarrow(page, "notifications");

  await row.getByRole("button", { name: "Edit" }).click();
  await dialog.getByLabel("Critical alerts only").check();
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(row).toContainText("Critical with env=prod");
  status = 200;
  await row.getByRole("button", { name: "Test" }).click();
  await expect(row).toContainText("working");
  expect(received).toEqual(["/secret-path Bearer token", "/secret-path Bearer token"]);

  await row.getByRole("button", { name: "Remove" }).click();
  await dialog.getByRole("button", { name: "Remove" }).click();
  await expect(page.getByText("No notification channels")).toBeVisible();
  webhook.close();
});
