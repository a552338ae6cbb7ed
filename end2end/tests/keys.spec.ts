// Keys: found, read, changed and put back; what is strange about them is shown and does nothing.
import type { Page } from "@playwright/test";
import { gzipSync } from "node:zlib";
import { onHost } from "../lib/lab.mjs";
import { expect, refusal, test, type Cluster } from "./fixtures";
import { expectEditorText, dropSession, expectNoSidewaysScroll, live, logIn, open, shots, shotsWideAndNarrow } from "./steps";

const tree = (page: Page) => page.getByRole("tree", { name: "Keys" });
const row = (page: Page, name: string | RegExp) => tree(page).getByRole("treeitem", { name });
const detail = (page: Page) => page.getByRole("region", { name: "Selected key" });
/** The editor, which opens once the whole value was read; what only shows a value has the same label. */
const editor = (page: Page) => detail(page).locator("form").getByRole("textbox", { name: "Value", exact: true });
/** The stored value. The editor already has the new text while a save is still in progress. */
const storedValue = (page: Page) => detail(page).locator("value-editor[data-readonly]").getByLabel("Value", { exact: true });
const deepLink = (cluster: Cluster, key: string) => `/clusters/${cluster.id}/keys?key=${encodeURIComponent(key)}`;

/** etcdctl on the cluster's first host; `quoted` is a word of bash. */
const etcdctl = (cluster: Cluster, quoted: string) => onHost(cluster.hosts[0].number, `etcdctl ${quoted}`);
const wipe = (cluster: Cluster, prefix: string) => etcdctl(cluster, `del --prefix '${prefix}'`);

/** As the console writes them; the API takes them so, too. */
const AWKWARD = [
  "/odd/invalid\\xff", "/odd/nul\\x00\\x00", "/odd/line\\x0aend", `/odd/quote"'`, "/odd/back\\\\slash", "/odd/<img src=x onerror=document.title=1>",
  "/odd/שלום🔑", "/odd/\\xe2\\x80\\xaegnp.exe", `/odd/long-${"k".repeat(4096 - 10)}`,
];
/** These lie in folders of their own. */
const IN_FOLDERS = ["/odd//double", "/odd/trailing/", "/odd/both", "/odd/<script>document.title=1</script>"];

test("awkward keys are listed, walked by keyboard, opened and linked to", async ({ page, console: server, cluster }) => {
  for (const key of [...AWKWARD, ...IN_FOLDERS]) await server.api.call("PUT", `/clusters/${cluster.id}/keys/value`, { key, seen: "0", value: "value" });
  etcdctl(cluster, "put /odd/both/inside 1");
  etcdctl(cluster, "put /odd/empty ''");
  etcdctl(cluster, `put /odd/json '{"n":12345678901234567890,"list":[1,2]}'`);
  try {
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster.id}`);
    await page.getByRole("link", { name: "Keys", exact: true }).click();
    // The tree is emptied and loaded again when the index becomes ready.
    await expect(page.locator(".keys-state").getByRole("status")).toContainText("key index up to date");
    await row(page, /^\/odd\//).click();
    for (const shown of AWKWARD) await expect(tree(page).getByTitle(shown, { exact: true })).toBeVisible();
    await expect(tree(page).getByTitle("/odd/both", { exact: true })).toBeVisible();
    await expect(tree(page).getByTitle("/odd/both/", { exact: true })).toBeVisible();

    // Arrows walk, open, and go back to the folder; Enter shows a key.
    await tree(page).focus();
    await page.keyboard.press("Home");
    const focused = row(page, /^\/odd\//);
    await expect(focused).toHaveAttribute("aria-expanded", "true");
    await page.keyboard.press("ArrowLeft");
    await expect(focused).toHaveAttribute("aria-expanded", "false");
    await page.keyboard.press("ArrowRight");
    await expect(focused).toHaveAttribute("aria-expanded", "true");

    for (const shown of [...AWKWARD, ...IN_FOLDERS]) {
      await open(page, deepLink(cluster, shown));
      await expect(detail(page).getByRole("heading", { level: 2 })).toHaveText(shown);
      await expectNoSidewaysScroll(page);
      await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("value");
    }
    await expect(page).not.toHaveTitle("1");
    await open(page, deepLink(cluster, "/odd/empty"));
    await expect(detail(page).getByText("The value is empty (0 bytes).")).toBeVisible();
    await open(page, deepLink(cluster, "/odd/json"));
    await detail(page).getByRole("button", { name: "JSON", exact: true }).click();
    await expect(detail(page).getByRole("button", { name: "JSON", exact: true })).toHaveAttribute("aria-pressed", "true");
    await expect(detail(page).getByLabel("Value", { exact: true })).toContainText("12345678901234567890");
    await shotsWideAndNarrow(page, "keys");
    for (const [form, shown] of [["Hex", "7b 22 6e 22"], ["Tree", "12345678901234567890"], ["Base64", btoa('{"n":1')]]) {
      await detail(page).getByRole("button", { name: form, exact: true }).click();
      await expect(detail(page).getByLabel("Value", { exact: true })).toContainText(shown);
    }

    await page.getByRole("searchbox", { name: "Search keys" }).fill("onerror");
    await page.getByRole("button", { name: "Search", exact: true }).click();
    const results = page.getByRole("tree", { name: "Results" });
    await expect(results.getByRole("treeitem")).toHaveCount(1);
    await page.keyboard.press("Escape");
    await expect(tree(page)).toBeVisible();
  } finally {
    wipe(cluster, "/odd/");
  }
});

test("an object of Kubernetes is named, and comes out of the console byte for byte", async ({ page, console: server, cluster }) => {
  const field = (number: number, content: string) => String.fromCharCode((number << 3) | 2, content.length) + content;
  const object = field(1, field(1, "web") + field(3, "prod")) + field(2, "\xff\x00\r\n");
  const bytes = btoa(`k8s\0${field(1, field(1, "v1") + field(2, "Pod"))}${field(2, object)}`);
  onHost(cluster.hosts[0].number, `echo ${bytes} | base64 -d | etcdctl put /registry/pods/prod/web`);
  try {
    await logIn(page, server.logins.admin);
    await open(page, deepLink(cluster, "/registry/pods/prod/web"));
    await expect(detail(page).getByText("Kubernetes v1 Pod prod/web (protobuf)")).toBeVisible();
    const file = await page.request.get(await detail(page).getByRole("link", { name: "Download" }).evaluate((link: HTMLAnchorElement) => link.href));
    expect((await file.body()).toString("base64")).toBe(bytes);
  } finally {
    wipe(cluster, "/registry/pods/");
  }
});

test("a value of 1.4 MB is opened, changed and saved, and etcd rejects a larger one", async ({ page, console: server, cluster, expectedTrouble }) => {
  expectedTrouble.push(...refusal(422, "/rpc/put_key"));
  const large = "x".repeat(1_400_000);
  const kept = () => server.api.get(`/clusters/${cluster.id}/keys/value?key=/large/a`).then((view: { meta: { size: string } }) => view.meta.size);
  await server.api.call("PUT", `/clusters/${cluster.id}/keys/value`, { key: "/large/a", seen: "0", value: large });
  try {
    await logIn(page, server.logins.operator);
    await open(page, deepLink(cluster, "/large/a"));
    await expect(detail(page).getByText(/^Value truncated\. Full size: .*\.$/)).toBeVisible();
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await expectEditorText(editor(page), large);
    await editor(page).fill("x".repeat(1_600_000));
    await expect(detail(page).getByRole("status").filter({ hasText: "unless --max-request-bytes is raised" })).toBeVisible();
    await detail(page).getByRole("button", { name: "Save", exact: true }).click();
    await expect(detail(page).getByText(/etcd rejected the request/)).toBeVisible();
    expect(await kept()).toBe("1400000");
    await editor(page).fill(`${large}y`);
    await detail(page).getByRole("button", { name: "Save", exact: true }).click();
    await expect(detail(page).getByRole("button", { name: "Edit" })).toBeVisible();
    expect(await kept()).toBe("1400001");
  } finally {
    wipe(cluster, "/large/");
  }
});

test("a race that is lost shows mine, theirs and what both began with", async ({ page, console: server, cluster }) => {
  etcdctl(cluster, "put /race/a 'one'");
  try {
    await logIn(page, server.logins.admin);
    await open(page, deepLink(cluster, "/race/a"));
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await editor(page).fill("mine");
    etcdctl(cluster, "put /race/a 'theirs'");
    await page.keyboard.press("Control+s");
    await expect(detail(page).getByText("This key was modified while you were editing it")).toBeVisible();
    for (const [pane, text] of [["Your version", "mine"], ["Their version", "theirs"], ["Original", "one"]]) {
      await expect(detail(page).getByRole("region", { name: pane })).toContainText(text);
    }
    await expect(detail(page).getByText(/1 conflict remains/)).toBeVisible();
    await shotsWideAndNarrow(page, "keys-merge");
    await detail(page).getByLabel("Merged").fill("mine and theirs");
    await detail(page).getByRole("button", { name: /^Overwrite rev/ }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("mine and theirs");
    expect(etcdctl(cluster, "get --print-value-only /race/a")).toContain("mine and theirs");
  } finally {
    wipe(cluster, "/race/");
  }
});

test("a deletion is undone, a version restored, changes are watched, and a key is renamed and listed another way", async ({ page, console: server, cluster, expectedTrouble }) => {
  // What is no JSON is refused at first.
  expectedTrouble.push(...refusal(422, "/rpc/put_key"));
  for (const value of ["one", "two"]) etcdctl(cluster, `put /undo/a '${value}'`);
  etcdctl(cluster, "put /undo/x:1 1");
  const long = "x".repeat(300_000);
  await server.api.call("PUT", `/clusters/${cluster.id}/keys/value`, { key: "/undo/long", seen: "0", value: long });
  try {
    await logIn(page, server.logins.admin);
    await open(page, deepLink(cluster, "/undo/a"));
    await live(page);
    await detail(page).getByRole("button", { name: "Delete", exact: true }).click();
    await page.getByRole("dialog", { name: "Delete this key?" }).getByRole("button", { name: "Delete" }).click();
    await expect(page.getByText("Deleted /undo/a.")).toBeVisible();
    await page.getByRole("button", { name: "Undo", exact: true }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("two");

    await detail(page).getByRole("button", { name: "History" }).click();
    const history = detail(page).getByRole("table", { name: "History" });
    await expect(history.getByRole("cell", { name: "deleted" })).toBeVisible();
    await shots(page, "keys-history");
    await history.getByRole("row", { name: /created one\b/ }).getByRole("button", { name: "Restore…" }).click();
    await page.getByRole("dialog", { name: "Restore the value from rev" }).getByRole("button", { name: "Restore" }).click();
    await expect(history.getByRole("cell", { name: "two → one" })).toBeVisible();

    await detail(page).getByRole("button", { name: "Watch" }).click();
    await expect(detail(page).getByRole("status").filter({ hasText: "Watching" })).toBeVisible();
    etcdctl(cluster, "put /undo/a 'seen'");
    const changes = detail(page).getByRole("list", { name: "Changes, newest first" }).getByRole("listitem");
    await expect(changes.filter({ hasText: "seen" })).toBeVisible();

    await detail(page).getByRole("button", { name: "All members" }).click();
    const members = detail(page).getByRole("table", { name: "Key on each member" });
    for (const host of cluster.hosts) await expect(members.getByRole("rowheader", { name: host.name })).toBeVisible();

    // Renamed, saved in spite of a check, and put back out of the bin.
    const value = detail(page).getByLabel("Value", { exact: true });
    await detail(page).getByRole("button", { name: "Value", exact: true }).click();
    await detail(page).getByRole("button", { name: "Refresh" }).click();
    await expect(value).toHaveText("seen");
    await detail(page).getByRole("button", { name: "Rename or copy" }).click();
    const rename = page.getByRole("dialog", { name: "Rename or copy" });
    await rename.getByLabel("New name").fill("/undo/b");
    await rename.getByRole("button", { name: "Rename" }).click();
    await expect(page.getByText("/undo/a was renamed to /undo/b.")).toBeVisible();
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await editor(page).fill("words");
    await detail(page).getByLabel("Validation").selectOption({ label: "JSON" });
    await detail(page).getByRole("button", { name: "Save", exact: true }).click();
    await expect(detail(page).getByText(/^Invalid JSON: /)).toBeVisible();
    await shotsWideAndNarrow(page, "keys-done");
    await detail(page).getByRole("button", { name: "Save anyway" }).click();
    await expect(storedValue(page)).toHaveText("words");
    await page.getByRole("button", { name: "More", exact: true }).click();
    await page.getByRole("menuitem", { name: "Recent changes…" }).click();
    const kept = page.getByRole("dialog", { name: "Recent changes" }).getByRole("listitem").filter({ hasText: "/undo/b" });
    await kept.getByRole("button", { name: "Undo" }).click();
    await expect(page.getByText("Undid the change to /undo/b.")).toBeVisible();
    await expect(value).toHaveText("seen");

    // By another separator, and from the last name to the first, which takes the index.
    await expect(page.locator(".keys-state").getByRole("status")).toContainText("key index up to date");
    await page.getByLabel("Separator").fill(":");
    await page.getByLabel("Separator").press("Enter");
    const names = () => tree(page).locator('[title^="/undo/"]').evaluateAll((all) => all.map((one) => one.getAttribute("title")));
    await expect.poll(names).toEqual(["/undo/b", "/undo/long", "/undo/x:"]);
    await page.getByRole("button", { name: "Z to A" }).click();
    await expect.poll(names).toEqual(["/undo/x:", "/undo/long", "/undo/b"]);

    // Of a long value the beginning comes first.
    await tree(page).getByTitle("/undo/long", { exact: true }).click();
    await expect(detail(page).getByText(/^Value truncated\. Full size: .*\.$/)).toBeVisible();
    await detail(page).getByRole("button", { name: "Load all" }).click();
    await expectEditorText(value, long);
  } finally {
    wipe(cluster, "/undo/");
  }
});

test("a key that somebody else deletes while it is open says so and is made again", async ({ page, console: server, cluster, expectedTrouble }) => {
  // It is not there any more when it is read.
  expectedTrouble.push(...refusal(404, "/rpc/value"));
  etcdctl(cluster, "put /gone/a 'one'");
  try {
    await logIn(page, server.logins.admin);
    await open(page, deepLink(cluster, "/gone/a"));
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("one");
    wipe(cluster, "/gone/");
    await detail(page).getByRole("button", { name: "Refresh" }).click();
    await expect(detail(page).getByText("This key was deleted")).toBeVisible();
    await expect(tree(page).getByTitle("/gone/a", { exact: true })).toHaveCount(0);
    await shotsWideAndNarrow(page, "keys-gone");
    await detail(page).getByRole("button", { name: "Restore key" }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("one");

    // Its history finds out by itself, and puts back what it was before.
    etcdctl(cluster, "put /gone/a 'two'");
    wipe(cluster, "/gone/");
    await detail(page).getByRole("button", { name: "History" }).click();
    await expect(detail(page).getByText("This key was deleted")).toBeVisible();
    const history = detail(page).getByRole("table", { name: "History" });
    await history.getByRole("row", { name: /one → two/ }).getByRole("button", { name: "Restore…" }).click();
    await page.getByRole("dialog", { name: "Restore the value from rev" }).getByRole("button", { name: "Restore" }).click();
    await expect(detail(page).getByText("This key was deleted")).toHaveCount(0);
    expect(etcdctl(cluster, "get --print-value-only /gone/a")).toContain("two");
  } finally {
    wipe(cluster, "/gone/");
  }
});

test("a packed value is edited as it is stored, and a masked one is revealed wherever it is compared", async ({ page, console: server, cluster }) => {
  const put = (key: string, value: string, encoding = "text", seen = "0") =>
    server.api.call("PUT", `/clusters/${cluster.id}/keys/value`, { key, seen, value, encoding });
  const packed = gzipSync('{"mode": "fast"}').toString("base64");
  const secret = "/registry/secrets/default/db";
  await put("/packed/a", packed, "base64");
  const first = await put(secret, "one");
  await put(secret, "two", "text", first.revision);
  try {
    await logIn(page, server.logins.admin);
    await open(page, deepLink(cluster, "/packed/a"));
    await expect(detail(page).getByLabel("Value", { exact: true })).toContainText("fast");
    await detail(page).getByRole("button", { name: "Edit" }).click();
    const bytes = detail(page).getByRole("textbox", { name: "Value (base64)" });
    await expectEditorText(bytes, packed);
    await shots(page, "keys-packed");
    await detail(page).getByRole("button", { name: "Save", exact: true }).click();
    await expect(page.getByText("Saved /packed/a")).toBeVisible();
    const kept = await server.api.get(`/clusters/${cluster.id}/keys/value?key=/packed/a&form=base64`);
    expect(kept.text).toBe(packed);

    await open(page, deepLink(cluster, secret));
    await detail(page).getByRole("button", { name: "History" }).click();
    const history = detail(page).getByRole("table", { name: "History" });
    await expect(history.getByRole("row")).toHaveCount(3);
    await expect(history.getByText("one")).toHaveCount(0);
    await detail(page).getByRole("button", { name: "Reveal" }).click();
    await history.getByRole("row", { name: /created one\b/ }).getByRole("button", { name: "Compare" }).click();
    const comparison = detail(page).getByRole("region", { name: "Comparison" });
    for (const line of ["− one", "+ two"]) await expect(comparison).toContainText(line);

    // A race that is lost on it is merged as any other.
    await detail(page).getByRole("button", { name: "Value", exact: true }).click();
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await editor(page).fill("mine");
    etcdctl(cluster, `put ${secret} 'theirs'`);
    await page.keyboard.press("Control+s");
    await expect(detail(page).getByRole("region", { name: "Their version" })).toContainText("theirs");
    await detail(page).getByText("Their changes", { exact: true }).click();
    await detail(page).getByRole("button", { name: "Keep their version" }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("theirs");
  } finally {
    wipe(cluster, "/packed/");
    wipe(cluster, secret);
  }
});

test("a long list stays where it is when a key in it is changed or deleted", async ({ page, console: server, cluster }) => {
  // The cleanup deletes so many keys that the console reports a loss.
  server.standing = undefined;
  const name = (n: number) => `/long/${String(n).padStart(4, "0")}`;
  // etcd takes 128 changes at once.
  onHost(cluster.hosts[0].number, `for of in $(seq 100 111); do
    { echo; for n in $(seq "\${of}00" "\${of}99"); do echo "put /long/\${n#1} x"; done; echo; echo; } | etcdctl txn >/dev/null; done`);
  try {
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster.id}/keys`);
    await row(page, /^\/long\//).click();
    const place = () => tree(page).evaluate((list) => list.scrollTop);
    const last = tree(page).getByTitle(name(1199), { exact: true });
    await expect(async () => {
      await tree(page).evaluate((list) => { list.scrollTop = list.scrollHeight; });
      await expect(last).toBeVisible({ timeout: 500 });
    }).toPass();
    await last.click();
    const before = await place();
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await editor(page).fill("changed");
    await detail(page).getByRole("button", { name: "Save", exact: true }).click();
    await expect(detail(page).getByText(/version 2/)).toBeVisible();
    await expect(last).toBeVisible();
    expect(await place()).toBe(before);
    await detail(page).getByRole("button", { name: "Delete", exact: true }).click();
    await page.getByRole("dialog", { name: "Delete this key?" }).getByRole("button", { name: "Delete" }).click();
    await expect(last).toHaveCount(0);
    await expect(tree(page).getByTitle(name(1198), { exact: true })).toBeVisible();
  } finally {
    wipe(cluster, "/long/");
  }
});

test("rules for keys open values to a viewer and close them to an operator, and nothing else is offered", async ({ page, console: server, cluster }) => {
  for (const key of ["/team/a", "/other/b"]) etcdctl(cluster, `put ${key} 'words of ${key}'`);
  const users: { id: string; name: string }[] = await server.api.list("/users");
  const rules = (login: { name: string }, rules: object[]) =>
    server.api.call("PUT", `/users/${users.find(({ name }) => name === login.name)!.id}/key-rules`, rules);
  const rule = { cluster: cluster.id, prefix: "/team/", read: true, write: true, delete: true };
  const { viewer, operator } = server.logins;
  const menu = async () => {
    await page.getByRole("button", { name: "More", exact: true }).click();
    const entries = await page.getByRole("menuitem").allInnerTexts();
    await page.keyboard.press("Escape");
    return entries;
  };
  const denials = async () => {
    const { events } = await server.api.get("/audit?action=permit.&outcome=denied");
    return events.filter(({ object }: { object: string }) => object.includes("/other/")).length;
  };
  try {
    await rules(viewer, [rule]);
    await rules(operator, [{ ...rule, write: false, delete: false }]);
    const before = await denials();
    await logIn(page, viewer);
    await open(page, deepLink(cluster, "/team/a"));
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("words of /team/a");
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await editor(page).fill("changed by a viewer");
    await detail(page).getByRole("button", { name: "Save", exact: true }).click();
    await expect(storedValue(page)).toHaveText("changed by a viewer");
    // Operations take a role, whatever the rules for keys say.
    const operations = ["Import…", "Copy to another cluster…", "Delete by prefix…"];
    const viewers = await menu();
    expect(viewers).toEqual(expect.arrayContaining(["Export…", "Compare…", "Saved files…"]));
    expect(viewers.filter((entry) => operations.includes(entry))).toEqual([]);

    await page.getByRole("button", { name: "New key" }).click();
    const dialog = page.getByRole("dialog", { name: "New key" });
    await dialog.getByLabel("Key", { exact: true }).fill("/other/new");
    await dialog.getByLabel("Value", { exact: true }).fill("AP8=");
    await dialog.getByLabel("Encoding").selectOption("base64");
    await dialog.getByRole("button", { name: "Create" }).click();
    await expect(dialog.getByText("In this cluster, your key rules allow you to write keys only under /team/")).toBeVisible();
    await shots(page, "keys-new");
    await dialog.getByLabel("Key", { exact: true }).fill("/team/bytes");
    await dialog.getByRole("button", { name: "Create" }).click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toContainText("00 ff");
    await detail(page).getByRole("button", { name: "Delete", exact: true }).click();
    await page.getByRole("dialog", { name: "Delete this key?" }).getByRole("button", { name: "Delete" }).click();
    await expect(page.getByText("Deleted /team/bytes.")).toBeVisible();

    await open(page, deepLink(cluster, "/other/b"));
    await expect(detail(page).getByText("No permission to read this value")).toBeVisible();
    await shotsWideAndNarrow(page, "keys-not-mine");

    await dropSession(page);
    await logIn(page, operator);
    await open(page, deepLink(cluster, "/team/a"));
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("changed by a viewer");
    for (const name of ["Edit", "Delete", "Rename or copy", "New key"]) {
      await expect(page.getByRole("button", { name, exact: true })).toHaveCount(0);
    }
    const operators = await menu();
    expect(operators).toContain("Export…");
    expect(operators.filter((entry) => ["Saved files…", "Recent changes…", ...operations].includes(entry))).toEqual([]);
    await open(page, deepLink(cluster, "/other/b"));
    await expect(detail(page).getByText("No permission to read this value")).toBeVisible();
    expect(await denials(), "nothing was asked for that is refused").toBe(before);
  } finally {
    // Other rules end the sessions, which this page would notice.
    await page.goto("about:blank");
    for (const login of [viewer, operator]) await rules(login, []);
    for (const prefix of ["/team/", "/other/"]) wipe(cluster, prefix);
  }
});

test("a viewer sees names of keys and who may read them @phone @soak-phone", async ({ page, console: server, cluster }) => {
  etcdctl(cluster, "put /phone/a 'secret words'");
  try {
    await logIn(page, server.logins.viewer);
    await open(page, `/clusters/${cluster.id}/keys`);
    await row(page, /^\/phone\//).click();
    await tree(page).getByTitle("/phone/a", { exact: true }).click();
    await expect(detail(page).getByText("Your role can list keys but cannot read values.")).toBeVisible();
    await expect(page.getByText("secret words")).toHaveCount(0);
    await expectNoSidewaysScroll(page);
    await shots(page, "keys-viewer");
    if (page.viewportSize()!.width <= 390) {
      await expect(tree(page)).toBeHidden();
      await page.getByRole("button", { name: "All keys" }).click();
      await expect(tree(page)).toBeVisible();
    }
  } finally {
    wipe(cluster, "/phone/");
  }
});
