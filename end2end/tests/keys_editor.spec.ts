// The value editor keeps every byte that the user does not change, and the tree follows etcd.
import type { Page } from "@playwright/test";
import { onHost } from "../lib/lab.mjs";
import { expect, test, type Cluster } from "./fixtures";
import { expectAccessible, expectEditorText, logIn, open, shotsWideAndNarrow } from "./steps";

const shell = (cluster: Cluster, script: string, input?: string) => onHost(cluster.hosts[0].number, script, input);
const stored = (cluster: Cluster) => Buffer.from(JSON.parse(shell(cluster, "etcdctl get /editor/value -w json")).kvs[0].value, "base64").toString();
const button = (page: Page, name: string) => page.getByRole("region", { name: "Selected key" }).getByRole("button", { name, exact: true });

async function edit(page: Page, cluster: Cluster, value: string) {
  shell(cluster, "etcdctl put /editor/value", value);
  await open(page, `/clusters/${cluster.id}/keys?key=/editor/value`);
  await button(page, "Edit").click();
  return page.locator("form").getByRole("textbox", { name: "Value", exact: true });
}

async function save(page: Page) {
  await button(page, "Save").click();
  await expect(button(page, "Edit")).toBeVisible();
}

test.beforeEach(({ page, console: server }) => logIn(page, server.logins.admin));
test.afterEach(({ cluster }) => void shell(cluster, "etcdctl del --prefix /editor/"));

test("the editor marks errors, formats, and keeps a BOM, CRLF and large numbers", async ({ page, cluster }) => {
  let editor = await edit(page, cluster, '\ufeff{"id":12345678901234567890,\r\n"ratio":1.10}\r\n');
  await editor.press("Control+End");
  await editor.pressSequentially("x");
  await expect(page.getByText("Line 3: Invalid symbol")).toBeVisible();
  await expect(page.locator(".cm-lint-marker-error")).toHaveCount(1);
  await button(page, "Find").click();
  await page.keyboard.type("ratio");
  await expect(page.locator(".cm-searchMatch")).toHaveCount(1);
  await shotsWideAndNarrow(page, "value-editor");
  await page.keyboard.press("Escape");
  await expectAccessible(page);

  await editor.press("Backspace");
  await button(page, "Format").click();
  await save(page);
  expect(stored(cluster)).toBe('\ufeff{\r\n  "id": 12345678901234567890,\r\n  "ratio": 1.10\r\n}\r\n');

  for (const [before, after] of [
    ["# note\na:\n      mode:   0755\n      id: 12345678901234567890\n      on: 'yes'\n", "# note\na:\n  mode: 0755\n  id: 12345678901234567890\n  on: 'yes'\n"],
    ['[db]\n  port=5_432 # note\ntext="""\na=b\n"""', '[db]\nport = 5_432 # note\ntext = """\na=b\n"""'],
  ]) {
    editor = await edit(page, cluster, before);
    await button(page, "Format").click();
    await expectEditorText(editor, after);
    await page.getByTitle("Fold line", { exact: true }).first().click();
    await expect(page.locator(".cm-foldPlaceholder")).toHaveCount(1);
    await save(page);
    expect(stored(cluster)).toBe(after);
  }
});

test("a value of 1.5 MB is edited without rendering all of it @soak", async ({ page, cluster }) => {
  const value = JSON.stringify(Array.from({ length: 75_000 }, (_, n) => `entry-${10_000_000 + n}`), null, 2);
  const editor = await edit(page, cluster, value);
  await editor.press("Control+End");
  const started = Date.now();
  await page.keyboard.type(" ".repeat(20));
  console.log(`${(Date.now() - started) / 20} ms per key`);

  expect(await page.locator(".cm-line").count()).toBeLessThan(500);
  await save(page);
  expect(Number(shell(cluster, "etcdctl get /editor/value --print-value-only | wc -c"))).toBe(value.length + 21);
});

test("the tree shows other clients' changes without moving", async ({ page, cluster }) => {
  shell(cluster, "{ echo; seq -f 'put /editor/k%03g v' 100; echo; echo; } | etcdctl txn");
  await open(page, `/clusters/${cluster.id}/keys?open=/editor/`);
  const tree = page.getByRole("tree", { name: "Keys" });
  const row = (key: string) => tree.getByRole("treeitem").filter({ has: page.getByTitle(`/editor/${key}`, { exact: true }) });
  await expect(row("")).toContainText("100");
  await expect(row("k001")).toBeVisible();
  await tree.evaluate((list) => list.scrollBy(0, 50 * 28));
  await row("k052").click();
  await expect(button(page, "Edit")).toBeVisible();
  const position = await row("k052").boundingBox();

  shell(cluster, "etcdctl put /editor/k040a v; etcdctl put /editor/k040b v; etcdctl del /editor/k054; etcdctl put /editor/k055a v");
  await expect(row("k055a")).toBeVisible();
  await expect(row("k054")).toHaveCount(0);
  await expect.poll(() => row("k052").boundingBox()).toEqual(position);
  await expect(row("k052")).toHaveClass(/key-active/);

  await tree.press("Home");
  await expect(row("")).toContainText("102");
});
