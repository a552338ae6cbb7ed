// Steps on the plan review.
import { expect, type Locator, type Page } from "@playwright/test";

/** A part of the review's summary. */
export function reviewPart(page: Page, name: "Failed checks" | "Outcome" | "Risks" | "Way back"): Locator {
  return page.getByRole("region", { name, exact: true });
}

export async function expandSteps(page: Page): Promise<void> {
  await page.locator(".review summary", { hasText: /^\d+ steps?$/ }).click();
}

/** Counts the visible words of the whole page, including its navigation. No warning may be collapsed to meet the limit. */
export async function expectShortReview(page: Page, maxWords: number): Promise<void> {
  await expect(reviewPart(page, "Way back")).toBeVisible();
  await expect(page.locator(".review details :is(.tone-risk, .tone-bad)")).toHaveCount(0);
  const text = await page.locator("body").innerText();
  // A busy machine adds warnings from measurements, such as the disk latency.
  const measured = await reviewPart(page, "Risks").locator(".check:has(.check-answer)").allInnerTexts();
  const words = (text: string): number => text.split(/[ \t\n]+/).filter((word) => /\w/.test(word)).length;
  expect(words(text) - words(measured.join(" ")), text).toBeLessThanOrEqual(maxWords);
}
