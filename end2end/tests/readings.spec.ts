// An ambiguous file or host list stops at a question, and continues with the reading that the user selects.
import { startEtcd } from "../lib/etcd.mjs";
import { expect, refusal, test as base } from "./fixtures";
import { expectAccessible, logIn, open, shotsWideAndNarrow } from "./steps";

const test = base.extend<{ adopted: string }>({
  adopted: async ({ page, console: server }, use) => {
    const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
    try {
      await server.api.run("adopt_cluster", { name: "readings", endpoint: etcd.client });
      const { id } = await server.api.healthy("readings", 1);
      await use(id);
      await page.goto("about:blank");
      await server.api.call("DELETE", `/clusters/${id}`);
    } finally {
      await etcd.stop();
    }
  },
});

test("an ambiguous file is imported only after the user selects its readings", async ({ page, console: server, adopted, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/keys/files"));
  await logIn(page, server.logins.admin);
  await open(page, `/clusters/${adopted}/import-keys`);
  // The key is /readings/Привет in Windows-1251.
  const buffer = Buffer.from('/readings/\xcf\xf0\xe8\xe2\xe5\xf2="C:\\new\\reports"\r\n', "latin1");
  const choose = () => page.locator('input[type="file"]').setInputFiles({ name: "app.env", mimeType: "text/plain", buffer });
  const readings = page.getByRole("group", { name: "Readings" });
  await choose();
  await expect(readings).toContainText("Line 1: the text is not valid UTF-8");
  await expect(page.getByRole("button", { name: "Review the plan" })).toBeHidden();
  await expectAccessible(page);
  await shotsWideAndNarrow(page, "import-readings");

  await readings.getByRole("button", { name: "Western European" }).click();
  await expect(readings).toContainText("Windows path");
  await page.getByRole("button", { name: "Change", exact: true }).click();
  await readings.getByRole("button", { name: "Cyrillic" }).click();
  await readings.getByRole("button", { name: "Keep the backslashes" }).click();
  await expect(page.getByText("Format: .env (detected) · windows-1251 · Literal backslashes")).toBeVisible();
  await expect(page.getByText("/readings/Привет")).toBeVisible();
  const literal = page.getByRole("checkbox", { name: "Literal backslashes" });
  await expect(literal).toBeChecked();
  await shotsWideAndNarrow(page, "import-readings-selected");
  await literal.uncheck();
  await expect(readings).toContainText("Windows path");
  await literal.check();
  await expect(page.getByText("/readings/Привет")).toBeVisible();

  // The readings do not carry over to the next file.
  await page.getByRole("button", { name: "Choose another file" }).click();
  await choose();
  await expect(readings).toContainText("not valid UTF-8");
});

test("an ambiguous host table adds no host until the user selects the address column", async ({ page, console: server }) => {
  await logIn(page, server.logins.admin);
  await open(page, "/hosts/add");
  await page.getByLabel("Hosts", { exact: true }).fill("name,public ip,private ip\ndb1,127.0.0.8,127.0.0.9");
  const readings = page.getByRole("group", { name: "Readings" });
  await expect(readings).toContainText("Line 1: Several columns");
  await expect(page.getByRole("button", { name: "Add 1 host" })).toBeHidden();
  await expectAccessible(page);
  await shotsWideAndNarrow(page, "add-hosts-readings");
  await readings.getByRole("button", { name: "private ip" }).click();
  await expect(page.getByRole("table", { name: "Preview" })).toContainText("127.0.0.9");
  await expect(page.getByRole("button", { name: "Add 1 host" })).toBeVisible();
});
