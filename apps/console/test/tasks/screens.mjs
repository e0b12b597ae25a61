// Every screen, in both languages: it is accessible and fits, it uses words, and users' text stays text.

import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { transformSync } from "esbuild";
import { LAYOUTS } from "../browser.mjs";
import { checkScreens, detailScreens } from "../screens.mjs";
import { MARKUP } from "../world.mjs";

/** English has each width and each colour scheme once, and Chinese a phone. The long run checks all layouts in both. */
const layoutsOf = (language) =>
  process.env.TALLY_LONG_RUN ? LAYOUTS : language === "en" ? LAYOUTS.slice(0, 2) : LAYOUTS.slice(2, 3);

const PROGRAMMING_ERROR = /\b(undefined|null|NaN|Invalid Date)\b|\[object |\{\d\}/;
const IDENTIFIER = /\b(eip155|bip122):|\b[a-z]+(_[a-z]+)+\b|\b[A-Z]+(_[A-Z]+)+\b/;
const COMMAND = /\btallyd?( [a-z-]+){1,2}/g;
const ENGLISH_WORDS = /(?<![\w.-])[A-Za-z]{2,} [a-z]{2,}(?![\w-])/;

/** Runs in the page. Lists its texts and labels, except those within `exempt`. */
function readTexts(exempt) {
  const texts = [];
  for (const element of document.body.querySelectorAll("*")) {
    if (element.closest(`noscript, ${exempt}`)) continue;
    texts.push(...[...element.childNodes].filter((node) => node instanceof Text).map((node) => node.data));
    // A label cannot mark the users' text in it, so one that is partly Chinese counts as translated.
    const labels = ["aria-label", "placeholder", "title"].map((name) => element.getAttribute(name) ?? "");
    texts.push(...labels.filter((label) => !/\p{Script=Han}/u.test(label)));
  }
  return texts;
}

async function textFaults(user, language) {
  const find = async (fault, pattern, exempt) =>
    (await user.page.evaluate(readTexts, exempt))
      .filter((text) => pattern.test(text.replace(COMMAND, "")))
      .map((text) => `${fault}: ${text}`);
  const verbatim = "pre, code, textarea";
  return new Set([
    ...(await find("a programming error", PROGRAMMING_ERROR, "pre, textarea")),
    ...(await find("an identifier", IDENTIFIER, verbatim)),
    ...(language === "zh" ? await find("English", ENGLISH_WORDS, `${verbatim}, bdi, [lang=en]`) : []),
    ...(await user.page.locator("main [role=alert]").allInnerTexts()),
    ...((await user.page.locator("img[src=x], [onerror]").count()) > 0 ? ["users' text has become HTML"] : []),
  ]);
}

async function screenFaults(world, language) {
  const withMarkup = [];
  const check = async (user, name) => {
    if ((await user.text()).includes(MARKUP)) withMarkup.push(name);
    const file = `${language}-${name.replace(/\W+/g, "-")}`;
    return [...(await textFaults(user, language)), ...(await user.accessibilityFaults(file, layoutsOf(language)))];
  };
  const faults = await checkScreens(world, "alice", { language, extra: detailScreens(world) }, check);
  for (const name of ["waiting", "activity", "request/acme/sent", "request/acme/rejected"])
    if (!withMarkup.includes(name)) faults.push(`${name} does not show users' text as it was written`);
  // Only an operator has the controls that freeze and unfreeze.
  const operator = await world.open("oscar", "nodes", { language });
  faults.push(...(await check(operator, "nodes-operator")).map((fault) => `oscar, nodes: ${fault}`));
  const visitor = await world.user("visitor");
  await visitor.open(world.cluster.consoleUrls[0]);
  await visitor.page.evaluate((language) => localStorage.setItem("language", language), language);
  await visitor.open(world.cluster.consoleUrls[0]);
  for (const screen of ["login", "enrol", "ceremony"]) {
    await visitor.goTo(screen);
    faults.push(...(await check(visitor, screen)).map((fault) => `${screen}: ${fault}`));
  }
  return faults.map((fault) => `${language}, ${fault}`);
}

/** The files of texts are merged, so a key that two of them define would lose one of its texts without an error. */
async function translationFaults() {
  const [folder, owners, faults] = [new URL("../../src/text/", import.meta.url), new Map(), []];
  const placeholders = (text) => [...new Set(text.match(/\{\d\}/g))].sort().join();
  for (const file of readdirSync(folder, { recursive: true }).filter((name) => name.endsWith(".ts"))) {
    const source = readFileSync(new URL(file, folder), "utf8");
    // approval-texts.mjs and coded-texts.mjs check the translations of the node's messages.
    if (/^export const \w+: (Rules|Translations) =/m.test(source)) continue;
    const { code } = transformSync(source, { loader: "ts" });
    // Texts that one file includes from another are counted only in their own file.
    const ownTexts = code.replace(/^import \{ (\w+) \} .*/gm, "const $1 = {};");
    const tables = Object.values(await import(`data:text/javascript,${encodeURIComponent(ownTexts)}`));
    for (const [key, [english, chinese]] of tables.flatMap(Object.entries)) {
      if (owners.has(key)) faults.push(`${key} is defined in ${owners.get(key)} and in ${file}`);
      if (placeholders(english) !== placeholders(chinese)) faults.push(`${key} has other values in Chinese`);
      owners.set(key, file);
    }
  }
  return faults;
}

export default async function (world) {
  const faults = [await translationFaults(), await screenFaults(world, "en"), await screenFaults(world, "zh")].flat();
  assert(faults.length === 0, faults.join("\n"));
}
