// Keys where one press could do harm or lead nowhere: a merge with a conflict in it, a key that never was, one that may be deleted and not read,
// a box that somebody is at while its label changes, an answer that comes once something else is open, and a way out past what was typed.
import type { Page } from "@playwright/test";
import { startEtcd } from "../lib/etcd.mjs";
import { expect, refusal, test } from "./fixtures";
import { expectEditorText, dropSession, logIn, open, shotsWideAndNarrow } from "./steps";

/** More keys than one answer of the list has. */
const MANY = 600;
const base64 = (text: string) => Buffer.from(text).toString("base64");
const detail = (page: Page) => page.getByRole("region", { name: "Selected key" });
const row = (page: Page, name: string) => page.getByRole("tree", { name: "Keys" }).getByTitle(name, { exact: true });

test("no conflict is saved, a key that never was stays so, and one that no row shows is deleted unread", async ({ page, console: server, expectedTrouble }) => {
  // There is no such key, and what is saved is no JSON.
  expectedTrouble.push(...refusal(404, "/rpc/value"), ...refusal(422, "/rpc/put_key"));
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  const { admin, viewer } = server.logins;
  const users: { id: string; name: string }[] = await server.api.list("/users");
  const rules = (all: object[]) => server.api.call("PUT", `/users/${users.find(({ name }) => name === viewer.name)!.id}/key-rules`, all);
  let cluster: string | undefined;
  const put = async (all: [string, string][]) => {
    const success = all.map(([key, value]) => ({ requestPut: { key: base64(key), value: base64(value) } }));
    const answer = await fetch(`${etcd.client}/v3/kv/txn`, { method: "POST", body: JSON.stringify({ success }) });
    expect(answer.ok, all[0][0]).toBe(true);
  };
  try {
    await put([["/race/a", '{"n": 1}'], ["/other/b", "b"], ["/slow/a", "a"], ["/slow/b", "b"], ["/slow/c", "c"]]);
    for (let first = 0; first < MANY; first += 100) {
      await put(Array.from({ length: 100 }, (_, n) => [`/blind/${String(first + n).padStart(3, "0")}`, "x"]));
    }
    await server.api.run("adopt_cluster", { name: "edges", endpoint: etcd.client, daily_backup: false });
    ({ id: cluster } = await server.api.healthy("edges", 1));
    await rules([{ cluster, prefix: "/blind/", read: false, write: false, delete: true }]);
    await logIn(page, admin);

    // Both changed the same line: that is settled first, and checked as the value was.
    await open(page, `/clusters/${cluster}/keys?key=/race/a`);
    await detail(page).getByRole("button", { name: "Edit" }).click();
    const typed = detail(page).locator("form").getByRole("textbox", { name: "Value", exact: true });
    await typed.fill('{"n": 2}');
    await put([["/race/a", '{"n": 3}']]);
    await page.keyboard.press("Control+s");
    await expect(detail(page).getByText(/1 conflict remains/)).toBeVisible();
    const over = detail(page).getByRole("button", { name: /^Overwrite rev/ });
    await expect(over).toBeDisabled();
    await detail(page).getByLabel("Merged").fill('{"n": 4');
    await over.click();
    await expect(detail(page).getByText(/^Invalid JSON: /)).toBeVisible();
    await detail(page).getByRole("button", { name: "Save anyway" }).click();
    await expect(page.getByText(/^Saved \/race\/a at rev/)).toBeVisible();

    // A version that is put back takes nothing of what is typed.
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await typed.fill('{"n": 5}');
    await detail(page).getByRole("button", { name: "History" }).click();
    await detail(page).getByRole("row", { name: /"n": 1/ }).getByRole("button", { name: "Restore…" }).click();
    await page.getByRole("dialog", { name: "Restore the value from rev" }).getByRole("button", { name: "Restore" }).click();
    await expect(page.getByText(/^Restored \/race\/a to its value at rev/)).toBeVisible();
    await detail(page).getByRole("button", { name: "Value", exact: true }).click();
    await expectEditorText(typed, '{"n": 5}');
    await detail(page).getByRole("button", { name: "Cancel" }).click();

    // Unticked in another folder, the box says that one, and the keyboard is still at it.
    const inside = page.getByRole("checkbox", { name: /^Only in / });
    await page.getByRole("searchbox", { name: "Search keys" }).focus();
    await page.getByLabel("Only in /race/").check();
    await row(page, "/other/").click();
    await row(page, "/other/b").click();
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("b");
    await inside.press("Space");
    await expect(page.getByLabel("Only in /other/")).not.toBeChecked();
    await expect(inside).toBeFocused();

    // A deletion that takes its time closes nothing that was opened since, and finds another page without harm.
    const slowly = async (path: string) => {
      let come = () => {};
      const held = new Promise<void>((resolve) => (come = resolve));
      await page.route(path, async (route) => {
        await held;
        await route.continue();
      }, { times: 1 });
      return come;
    };
    const deleteSlowly = async () => {
      const come = await slowly("**/rpc/delete_key");
      await detail(page).getByRole("button", { name: "Delete", exact: true }).click();
      await page.getByRole("dialog", { name: "Delete this key?" }).getByRole("button", { name: "Delete" }).click();
      await page.keyboard.press("Escape");
      return come;
    };
    await open(page, `/clusters/${cluster}/keys?key=/slow/a`);
    let come = await deleteSlowly();
    await row(page, "/slow/b").click();
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await typed.fill("typed");
    come();
    await expect(page.getByText("Deleted /slow/a.")).toBeVisible();
    await expect(row(page, "/slow/a")).toHaveCount(0);
    await expectEditorText(typed, "typed");

    // What is typed while a save is on its way is a change of what was saved, and not one against it.
    come = await slowly("**/rpc/put_key");
    await typed.press("Control+s");
    await typed.fill("typed on");
    come();
    await expect(page.getByText(/^Saved \/slow\/b at rev/)).toBeVisible();
    await expectEditorText(typed, "typed on");
    await typed.press("Control+s");
    await expect(detail(page).getByLabel("Value", { exact: true })).toHaveText("typed on");
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await typed.fill("typed");

    // Another page takes it only from whoever says so.
    const leases = page.getByRole("link", { name: "Leases", exact: true });
    const asked = page.getByRole("dialog", { name: "Unsaved changes" });
    await leases.click();
    await asked.getByRole("button", { name: "Keep editing" }).click();
    await expectEditorText(typed, "typed");
    await leases.click();
    await asked.getByRole("button", { name: "Discard changes" }).click();
    await expect(page.getByRole("region", { name: "Leases" })).toBeVisible();
    await page.getByRole("link", { name: "Keys", exact: true }).click();
    await row(page, "/slow/c").click();
    // So does the browser's way back.
    await detail(page).getByRole("button", { name: "Edit" }).click();
    await typed.fill("typed");
    await page.evaluate(() => history.back());
    await asked.getByRole("button", { name: "Keep editing" }).click();
    await expectEditorText(typed, "typed");
    await expect(page).toHaveURL(/\/keys\?key=\/slow\/c/);
    await page.evaluate(() => history.back());
    await asked.getByRole("button", { name: "Discard changes" }).click();
    await expect(page.getByRole("region", { name: "Leases" })).toBeVisible();
    await page.getByRole("link", { name: "Keys", exact: true }).click();
    await row(page, "/slow/c").click();
    come = await deleteSlowly();
    await leases.click();
    await expect(page.getByRole("region", { name: "Leases" })).toBeVisible();
    const deleted = page.waitForResponse("**/rpc/delete_key");
    come();
    await deleted;
    await page.getByRole("link", { name: "Keys", exact: true }).click();
    await expect(row(page, "/slow/b")).toBeVisible();
    await expect(row(page, "/slow/c")).toHaveCount(0);

    // A history without changes does not make the key one that is there.
    await open(page, `/clusters/${cluster}/keys?key=/never/was`);
    await expect(detail(page).getByText("Key not found")).toBeVisible();
    const told = page.waitForResponse("**/rpc/key_history");
    await detail(page).getByRole("button", { name: "View history" }).click();
    await told;
    await detail(page).getByRole("button", { name: "Value", exact: true }).click();
    await expect(detail(page).getByText("Loading…")).toHaveCount(0);
    await expect(detail(page).getByText("Key not found")).toBeVisible();

    // The list has read no further than the first 500 of the folder.
    await dropSession(page);
    await logIn(page, viewer);
    await open(page, `/clusters/${cluster}/keys?key=/blind/${MANY - 1}`);
    await expect(detail(page).getByText("No permission to read this value")).toBeVisible();
    await detail(page).getByRole("button", { name: "Delete", exact: true }).click();
    await page.getByRole("dialog", { name: "Delete this key?" }).getByRole("button", { name: "Delete" }).click();
    await expect(page.getByText(`Deleted /blind/${MANY - 1}.`)).toBeVisible();
  } finally {
    // The page must not ask for a cluster that is gone, and other rules end its session.
    await page.goto("about:blank");
    await rules([]);
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}`);
    await etcd.stop();
  }
});

test("CRLF text is edited as text and keeps its line endings, also through a merge", async ({ page, console: server }) => {
  const etcd = await startEtcd({ flags: ["--unsafe-no-fsync"] });
  const kv = async (call: string, body: object) =>
    (await fetch(`${etcd.client}/v3/kv/${call}`, { method: "POST", body: JSON.stringify({ key: base64("/app.ini"), ...body }) })).json();
  let cluster: string | undefined;
  try {
    await kv("put", { value: base64("a=1\r\nb=2\r\nc=3\r\n") });
    await server.api.run("adopt_cluster", { name: "crlf", endpoint: etcd.client, daily_backup: false });
    ({ id: cluster } = await server.api.healthy("crlf", 1));
    await logIn(page, server.logins.admin);
    await open(page, `/clusters/${cluster}/keys?key=/app.ini`);
    await detail(page).getByRole("button", { name: "Edit" }).click();
    const editor = detail(page).locator("form").getByRole("textbox", { name: "Value", exact: true });
    await expectEditorText(editor, "a=1\nb=2\nc=3\n");
    await expect(editor).toHaveAccessibleDescription(/CRLF/);
    await editor.fill("a=9\nb=2\nc=3\n");
    await shotsWideAndNarrow(page, "keys-crlf");

    await kv("put", { value: base64("a=1\r\nb=2\r\nc=7\r\n") });
    await detail(page).getByRole("button", { name: "Save", exact: true }).click();
    await expectEditorText(detail(page).getByLabel("Merged"), "a=9\nb=2\nc=7\n");
    await detail(page).getByRole("button", { name: /^Overwrite rev/ }).click();
    await expect(page.getByText(/^Saved \/app.ini at rev/)).toBeVisible();
    expect((await kv("range", {})).kvs[0].value).toBe(base64("a=9\r\nb=2\r\nc=7\r\n"));
  } finally {
    await page.goto("about:blank");
    if (cluster) await server.api.call("DELETE", `/clusters/${cluster}`);
    await etcd.stop();
  }
});
