// The parts of the libraries that public/editor.js and public/editor-languages.js use. build.sh bundles them.
export { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
export { json } from "@codemirror/lang-json";
export { yaml } from "@codemirror/lang-yaml";
export { HighlightStyle, StreamLanguage, bracketMatching, foldGutter, foldKeymap, foldService, syntaxHighlighting } from "@codemirror/language";
export { toml } from "@codemirror/legacy-modes/mode/toml";
export { lintGutter, linter } from "@codemirror/lint";
export { openSearchPanel, search, searchKeymap } from "@codemirror/search";
export { Compartment, EditorState } from "@codemirror/state";
export { EditorView, highlightSpecialChars, keymap, lineNumbers } from "@codemirror/view";
export { tags } from "@lezer/highlight";
export { format as jsonEdits, printParseErrorCode, visit as visitJson } from "jsonc-parser";
export { parse as parseToml, stringify as stringifyToml } from "smol-toml";
export { parseAllDocuments as parseYaml } from "yaml";
