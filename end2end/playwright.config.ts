// Browser journeys: real consoles, real hosts, the system's Chromium. Fixtures (what every test gets) are in tests/fixtures.ts.
import { defineConfig } from "@playwright/test";

const size = { desktop: { width: 1440, height: 900 }, phone: { width: 390, height: 844 } };

/** Selects `only` tests: the `long` ones for the soak part `browser`, the others for `pages`, and both when Playwright is started by hand. */
function suite(long: RegExp, only = /./): { grep: RegExp; grepInvert?: RegExp } {
  const both = (tag: RegExp) => new RegExp(`(?=.*${tag.source})(?=.*${only.source})`);
  if (process.env.SUITE === "install") return { grep: both(/@soak-install/) };
  if (process.env.SUITE === "lives") return { grep: both(/@soak-lives/) };
  // `make release-check`: the tests of the soak part `pages`, and the long tests of the packages.
  if (process.env.SUITE === "release") {
    return { grep: only, grepInvert: new RegExp(`@soak-install|^(?!.*(package|container_image)\\.spec).*${long.source}`) };
  }
  if (process.env.SUITE === "soak") return { grep: both(long), grepInvert: /@soak-(install|lives)/ };
  // `make test`: the smoke tests, at desktop width.
  if (process.env.SUITE === "smoke") return { grep: both(/@smoke/), grepInvert: /^ *phone / };
  return { grep: only, grepInvert: process.env.SUITE === "pages" ? long : undefined };
}

export default defineConfig({
  testDir: "tests",
  outputDir: "../target/playwright/results",
  fullyParallel: false,
  // Each worker has three hosts of those that `make test` raises (one worker: the first three).
  workers: Number(process.env.WORKERS ?? 2),
  forbidOnly: Boolean(process.env.CI),
  // What hangs is ended; a machine that is busy is no failure.
  timeout: 300_000,
  expect: { timeout: 30_000 },
  reporter: [["list"], ["json", { outputFile: "../target/playwright/report.json" }]],
  use: {
    locale: "en-GB",
    timezoneId: "UTC",
    // A button that cannot be pressed is named, and does not take the whole time of its journey.
    actionTimeout: 90_000,
    // DOM snapshots show what happened. The film strip would cost a third of a core in every test.
    trace: { mode: "retain-on-failure", screenshots: false },
    screenshot: "only-on-failure",
    launchOptions: {
      // The same engine as `chromium` without the desktop browser around it, which costs a third more processor time.
      executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium-headless-shell",
      args: [
        "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
        "--disable-component-update", "--disable-sync",
      ],
    },
  },
  projects: [
    { name: "desktop", ...suite(/@soak(?!-phone)/), use: { viewport: size.desktop } },
    // What has to work on a phone carries the tag; the rest would only run twice.
    { name: "phone", ...suite(/@soak/, /@phone/), use: { viewport: size.phone, hasTouch: true } },
  ],
});
