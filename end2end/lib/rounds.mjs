// Comparisons whose baseline varies by more than the difference.

import { median } from "./bench.mjs";

/**
 * Runs every contender once per round, and returns their seconds. The order rotates, so that no contender always runs first.
 * @param {string} label
 * @param {number} rounds
 * @param {Record<string, (round: number) => number | Promise<number>>} contenders
 * @returns {Promise<Record<string, number[]>>}
 */
export async function alternate(label, rounds, contenders) {
  const names = Object.keys(contenders);
  /** @type {Record<string, number[]>} */
  const samples = Object.fromEntries(names.map((name) => [name, []]));

  for (let round = 0; round < rounds; round += 1) {
    const order = names.map((_, index) => names[(round + index) % names.length]);
    for (const name of order) samples[name].push(await contenders[name](round + 1));
    console.log(`${label}: round ${round + 1} of ${rounds}: ${order.map((name) => `${name} ${samples[name][round].toFixed(2)} s`).join(", ")}`);
  }
  return samples;
}

/** @param {number[]} samples */
const range = (samples) => [Math.min(...samples), Math.max(...samples)];

/**
 * The fields of a report row that compare the contender `console` with a baseline. Each ratio of the range is from one round.
 * @param {Record<string, number[]>} samples
 * @param {string} baselineName
 */
export function comparison(samples, baselineName) {
  const ours = samples.console, theirs = samples[baselineName];
  return {
    unit: "s", value: median(ours), samples: ours.length, baseline_name: baselineName, baseline: median(theirs),
    ranges: { console: range(ours), [baselineName]: range(theirs), ratio: range(ours.map((seconds, round) => seconds / theirs[round])) },
  };
}
