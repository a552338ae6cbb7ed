// Runs the tutorial against the demo's console, which demo.mjs names in DEMO_URL.
import { defineConfig } from "@playwright/test";
import shared from "../playwright.config";

export default defineConfig({
  outputDir: "../../target/playwright/tutorial",
  reporter: "list",
  timeout: 600_000,
  expect: { timeout: 60_000 },
  use: { ...shared.use, baseURL: process.env.DEMO_URL, viewport: { width: 1440, height: 800 }, colorScheme: "light" },
});
