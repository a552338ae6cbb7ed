// The languages of the value editor. Formatting changes only the layout: numbers and strings keep their text.
import * as lib from "./vendor/codemirror/codemirror.js";

/** @typedef {{offset: number, message: string}} Problem */
/** @typedef {{refusal: string}} Refusal */
/** @typedef {{support: object, check: (text: string) => Problem | undefined, format: (text: string) => string | Refusal, maxChecked: number}} Language */

/** @type {Language} */
const json = {
  support: lib.json(),
  maxChecked: Infinity,
  check(text) {
    let problem;
    const onError = (code, offset) => {
      problem ??= { offset, message: lib.printParseErrorCode(code).replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`) };
    };
    lib.visitJson(text, { onError }, { disallowComments: true });
    return problem;
  },
  format(text) {
    let end = 0;
    const parts = lib.jsonEdits(text, undefined, { insertSpaces: true, tabSize: 2, eol: "\n" }).map((edit) => {
      const kept = text.slice(end, edit.offset);
      end = edit.offset + edit.length;
      return kept + edit.content;
    });
    return parts.join("") + (text.endsWith("\n") ? `${text.slice(end).trimEnd()}\n` : text.slice(end));
  },
};

/**
 * The failsafe schema reads every scalar as text.
 * @param {string} text
 */
const yamlDocuments = (text) => lib.parseYaml(text, { schema: "failsafe", prettyErrors: false, uniqueKeys: false });

/**
 * The scalars in their structure. Unlike parsed data, it keeps repeated keys and does not expand aliases.
 * @param {string} text
 */
function yamlContent(text) {
  const content = (node) => node?.items?.map(content) ?? (node && "key" in node ? { pair: [node.key, node.value].map(content) } : node?.source);
  return JSON.stringify(yamlDocuments(text).map(({ contents }) => content(contents)));
}

/**
 * Splits the text around its outermost `[…]` and `{…}` collections, which get the odd indexes.
 * @param {string} text
 * @returns {string[]}
 */
function splitAtFlowCollections(text) {
  const bounds = (node) => (node?.flow ? node.range.slice(0, 2) : node ? (node.items ?? [node.key, node.value]).flatMap(bounds) : []);
  const offsets = [0, ...yamlDocuments(text).flatMap(({ contents }) => bounds(contents))];
  return offsets.map((offset, index) => text.slice(offset, offsets[index + 1]));
}

/** @param {string} text */
const visibleLines = (text) => text.split("\n").map((line, index) => ({ text: line.replace(/[ \t]/g, ""), number: index + 1 })).filter((line) => line.text);

/** @type {Language} */
const yaml = {
  support: lib.yaml(),
  maxChecked: 100_000,
  check(text) {
    const [error] = yamlDocuments(text).flatMap((document) => document.errors);
    return error && { offset: error.pos[0], message: error.message };
  },
  format(text) {
    // Almost any text is valid YAML, including templates and JSON with comments.
    const documents = yamlDocuments(text);
    if (documents.some(({ contents }) => !contents?.items || contents.flow)) return { refusal: "the value is not a block of YAML keys or items" };

    // Brackets and braces can be the placeholders of a template, so their text is set aside.
    const parts = splitAtFlowCollections(text);
    if (parts.some((part) => part.startsWith("{{"))) return { refusal: "the output of a template can depend on its indentation" };
    const outline = yamlDocuments(parts.map((part, index) => (index % 2 ? "[]" : part)).join(""));
    const indented = outline.map((document) => document.toString({ lineWidth: 0 })).join("");
    const formatted = splitAtFlowCollections(indented).map((part, index) => (index % 2 ? parts[index] : part)).join("");

    const [before, after] = [text, formatted].map(visibleLines);
    const changed = before.find((line, index) => line.text !== after[index]?.text);
    if (changed) return { refusal: `more than the spacing would change in line ${changed.number}` };

    const isSame = after.length === before.length && !yaml.check(formatted) && yamlContent(formatted) === yamlContent(text);
    return isSame ? formatted : { refusal: "the data would change" };
  },
};

/** @param {string} text */
const readToml = (text) => lib.parseToml(text, { integersAsBigInt: true });

const foldTables = lib.foldService.of(({ doc }, from, to) => {
  let line = doc.lineAt(from);
  if (!line.text.startsWith("[")) return null;
  while (line.number < doc.lines && !doc.line(line.number + 1).text.startsWith("[")) line = doc.line(line.number + 1);
  return line.to > to ? { from: to, to: line.to } : null;
});

/** @type {Language} */
const toml = {
  support: [lib.StreamLanguage.define(lib.toml), foldTables],
  maxChecked: 500_000,
  check(text) {
    try {
      readToml(text);
    } catch (error) {
      const offset = text.split("\n", error.line - 1).reduce((sum, line) => sum + line.length + 1, error.column - 1);
      return { offset, message: error.message.split("\n")[0] };
    }
  },
  format(text) {
    const multiLineStringOrKey = /"""[^]*?"""|'''[^]*?'''|^[ \t]*([\w.-]+)[ \t]*=[ \t]*/gm;
    const formatted = text.replace(multiLineStringOrKey, (match, key) => (key ? `${key} = ` : match));
    return lib.stringifyToml(readToml(formatted)) === lib.stringifyToml(readToml(text)) ? formatted : { refusal: "the data would change" };
  },
};

/** @type {Language} */
const guessedToml = {
  ...toml,
  format: (text) => (/^\[/m.test(text) ? toml.format(text) : { refusal: "this may be an environment file. If it is TOML, select that under Validation" }),
};

/**
 * The server detects JSON and YAML, but not TOML.
 * @param {string} name
 * @param {string} text
 * @returns {Language | undefined}
 */
export function languageOf(name, text) {
  const isToml = name === "any" && text.length <= toml.maxChecked && text.includes("=") && !toml.check(text);
  return isToml ? guessedToml : { json, yaml, toml }[name];
}
