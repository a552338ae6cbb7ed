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
    ["a:\n     image:   [[ .image ]]\n     user: {name}\n     ids: [1,2,  3 ]\n", "a:\n  image: [[ .image ]]\n  user: {name}\n  ids: [1,2,  3 ]\n"],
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

test("Format declines a value whose meaning it could change", async ({ page, cluster }) => {
  for (const value of ["name: a\nport: {{ .Port }}", '{\n  "a": 1,\n  // comment\n  "b": 2\n}', "DB_PORT=5432"]) {
    const editor = await edit(page, cluster, value);
    if (!value.includes("=")) await page.getByLabel("Validation").selectOption("yaml");
    await button(page, "Format").click();
    await expect(page.getByText("Not formatted:")).toBeVisible();
    await expectEditorText(editor, value);
  }
});

test("Format keeps the data, the comments and the placeholders of random documents", async ({ page }) => {
  const { wrong, formatted } = await page.evaluate(async ([languages, libraries]) => {
    const [{ languageOf }, lib] = [await import(languages), await import(libraries)];
    let seed = 1;
    const pick = <T>(items: T[]) => items[(seed = (seed * 48271) % 2147483647) % items.length];
    const gap = () => pick([" ", " ", "    "]);
    const scalar = () => pick(["1.10", "12345678901234567890", '"a  b"', '"# no"', "true", "[1,2]", "[ ]"]);
    const yamlValue = () => pick([scalar(), scalar(), "0755", "'yes'", "{{ .Port }}", "${HOST}", "[[ .image ]]", "{name}", "&x a", "!!str 1", "|\n     a  b\n       c", "\n      - a\n      - b", "a\n   b", "[a,\n  // b\n  c]"]);
    const lines = (line: (n: number) => string) => Array.from({ length: pick([1, 2, 3]) }, (_, n) => line(n));
    const comment = () => pick(["", "", `${gap()}# c=${seed}  d`]);
    const samples: [string, () => string, (text: string) => unknown][] = [
      ["json", () => `{${lines((n) => `"k${n}":${gap()}${scalar()}`).join(pick([",", ",\n"]))}}`, JSON.parse],
      ["yaml", () => lines((n) => `k${n}:${gap()}${yamlValue()}${comment()}\n`).join(""), (text) => lib.parseYaml(text, { logLevel: "silent" })[0].toJS()],
      ["toml", () => lines((n) => `${gap()}k${n}=${pick([scalar(), '"""\na=b"""'])}${comment()}\n`).join(""), (text) => lib.stringifyToml(lib.parseToml(text, { integersAsBigInt: true }))],
    ];

    const wrong: string[][] = [], formatted: Record<string, number> = { json: 0, yaml: 0, toml: 0 };
    for (const [name, generate, parse] of samples) {
      const meaning = (text: string) => JSON.stringify([parse(text), text.match(/# c.*|\/\/.*|\{\{.*\}\}|\[.*image.*\]|\{ *name *\}/g), text.replace(/\s/g, "")]);
      for (const text of Array.from({ length: 1000 }, generate)) {
        const language = languageOf(name, text);
        const result = language.check(text) ?? language.format(text);
        if (typeof result !== "string") continue;
        formatted[name] += 1;
        if (meaning(result) !== meaning(text)) wrong.push([text, result]);
      }
    }
    return { wrong, formatted };
  }, ["/editor-languages.js", "/vendor/codemirror/codemirror.js"]);

  expect(wrong.slice(0, 3)).toEqual([]);
  for (const count of Object.values(formatted)) expect(count).toBeGreaterThan(300);
});

test("the editor shows its changes before a save, and reports a change in etcd", async ({ page, cluster }) => {
  const editor = await edit(page, cluster, "a: 1\nb: 2");
  await editor.press("Control+End");
  await editor.pressSequentially("3");
  await button(page, "Show changes").click();
  await expect(page.locator(".diff-added").first()).toContainText("b: 23");

  shell(cluster, "etcdctl put /editor/value other");
  await expect(page.getByText("This key was changed in etcd")).toBeVisible();
  await expectEditorText(editor, "a: 1\nb: 23");
  await shotsWideAndNarrow(page, "value-changes");

  await button(page, "Cancel").click();
  await button(page, "Refresh").click();
  await expect(page.getByText("This key was changed in etcd")).toBeHidden();
});

test("an open page reports activity only after a person's input", async ({ page, cluster }) => {
  const poll = (active: string) => page.waitForRequest((request) => request.url().includes("/rpc/") && request.headers()["quorate-user-active"] === active);
  await open(page, `/clusters/${cluster.id}/keys`);
  await poll("false");
  await Promise.all([poll("true"), page.keyboard.press("Shift")]);
  await poll("false");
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

test("the tree shows other clients' changes without moving", async ({ page, console: server, cluster }) => {
  // The cleanup deletes so many keys that the console reports a loss.
  server.standing = undefined;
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

test("three controls precede the keys, which are on the first screen @phone", async ({ page, cluster }) => {
  shell(cluster, "etcdctl put /editor/value 1");
  await open(page, `/clusters/${cluster.id}/keys`);
  await expect(page.getByRole("treeitem").first()).toBeInViewport({ ratio: 1 });
  await expect(page.locator(".keys-tools").locator("button, input, select, summary").filter({ visible: true })).toHaveCount(3);
  await shotsWideAndNarrow(page, "keys-toolbar");

  await page.getByRole("searchbox", { name: "Search keys" }).focus();
  await expect(page.getByLabel("Match mode")).toBeVisible();
  await shotsWideAndNarrow(page, "keys-search-options");
  await page.keyboard.press("Escape");
  await expect(page.getByLabel("Match mode")).toBeHidden();
});

test("a conflict after a compaction marks the other writer's change", async ({ page, cluster }) => {
  const editor = await edit(page, cluster, "ttl: 30\nmode: a\n");
  await editor.fill("ttl: 30\nmode: a\nmine: 1\n");
  const { header } = JSON.parse(shell(cluster, "etcdctl put /editor/value -w json", "ttl: 35\nmode: a\n"));
  shell(cluster, `etcdctl compact ${header.revision}`);

  await button(page, "Save").click();
  await page.getByText("Their changes", { exact: true }).click();
  await expect(page.locator(".merge-diff mark")).toHaveText(["0", "5"]);
  await expect(page.locator(".keys-detail .note.tone-bad")).toHaveCount(0);
  await shotsWideAndNarrow(page, "key-conflict");
  await button(page, "Keep their version").click();
});

test("a space around a new key needs an answer, and is shown", async ({ page, cluster }) => {
  await open(page, `/clusters/${cluster.id}/keys`);
  for (const [answer, title] of [["Remove the spaces", "/editor/new"], ["Keep the spaces", "/editor/new␣"]]) {
    await page.getByRole("button", { name: "New key" }).click();
    await page.getByLabel("Key", { exact: true }).fill("/editor/new ");
    await page.getByRole("button", { name: "Create" }).click();
    await shotsWideAndNarrow(page, "key-spaces");
    await page.getByRole("button", { name: answer }).click();
    await expect(page.locator(".key-title h2")).toHaveText(title);
  }

  await expect(page.getByRole("treeitem", { name: "new␣" })).toBeVisible();
  expect(shell(cluster, "etcdctl get --prefix --keys-only /editor/").split("\n").filter(Boolean)).toEqual(["/editor/new", "/editor/new "]);
});
