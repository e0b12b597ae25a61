// Usage: node speed.mjs TALLY EMPTY_FOLDER FILL [KEYS [REQUESTS]]. Prints how long each screen of a large cluster takes
// to load in Chromium. FILL is the program support/search-index/examples/fill.rs.
// It needs `anvil` on the PATH, or its path in ANVIL.

import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { launch } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";
import { checkScreens } from "./screens.mjs";
import { World } from "./world.mjs";

/** The loads of each screen after its first, of which the median is printed. */
const LOADS = 5;

/** No request has these texts. The last one is too short for the index of trigrams. */
const SEARCHES = ["nothing-has-this", "0x15d34aaf54267db7d7c367839aaf71a00a2c6a65", "zq"];

const [program, folder, fill, keyCount = "1000", requestCount = "1000000"] = process.argv.slice(2);
const world = new World(new Cluster(program, folder), await launch());
const { cluster } = world;

async function grow() {
  for (let number = 0; number < Number(keyCount); number++)
    await cluster.tally(`key create key-${number} --scheme ed25519 --threshold 2 --purpose transaction`);
  await cluster.down();
  execFileSync(fill, [join(folder, "node-1/data/console/activity.db"), "acme", requestCount], { stdio: "inherit" });
  await cluster.up();
}

/** The milliseconds from the start of the navigation until the screen shows its data. */
async function loadTime(user, screen) {
  await user.open(`${cluster.consoleUrls[0]}/#${screen}`);
  const error = await user.page.locator("main [role=alert]").allInnerTexts();
  if (error.length > 0) throw new Error(`${screen}: ${error}`);
  return Math.round(await user.page.evaluate(() => window.shownAt));
}

/** Runs in the page. Playwright polls at growing intervals, so the page itself notes the time. */
function noteWhenShown() {
  new MutationObserver(() => {
    if (document.querySelector("main:not(:has(.loading)) h1")) window.shownAt ??= performance.now();
  }).observe(document, { childList: true, subtree: true });
}

/** Logs in on a screen without data, so that no screen's first load finds a warm cache. */
async function measure(screens) {
  const [user, times] = [await world.open("dana", "enrol"), {}];
  await user.page.addInitScript(noteWhenShown);
  for (const [name, screen] of screens) {
    const all = [];
    for (let load = 0; load <= LOADS; load++) all.push(await loadTime(user, screen));
    times[name] = { first: all.shift(), median: all.sort((a, b) => a - b)[Math.floor(LOADS / 2)] };
  }
  return times;
}

try {
  await world.start();
  const [screens, small, large] = [[], {}, {}];
  const extra = [
    "keys/hot",
    `request/acme/${world.ids.paid}`,
    ...SEARCHES.map((text) => `activity/text=${text}`),
    "enrol",
  ];
  const list = (user, name) => {
    screens.push([name, new URL(user.page.url()).hash.slice(1)]);
    return [];
  };
  await world.run(async () => {
    await checkScreens(world, "dana", { extra }, list);
    Object.assign(small, await measure(screens));
  });
  await grow();
  await world.run(async () => Object.assign(large, await measure(screens)));
  console.log(`Milliseconds with a few keys and requests, and with ${keyCount} keys and ${requestCount} requests.`);
  console.log("The screen enrol reads no data.");
  const row = ([name]) => [
    name,
    { small: small[name].median, large: large[name].median, "large, first load": large[name].first },
  ];
  console.table(Object.fromEntries(screens.map(row)));
} finally {
  await world.browser.close();
  await cluster.down();
}
