import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended,
  // Browser tests run in Node and pass functions to the page.
  { languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  // Playwright reads a fixture's dependencies from its first parameter, which is `{}` when there are none.
  { rules: { "no-empty-pattern": ["error", { allowObjectPatternsAsParameters: true }] } },
];
