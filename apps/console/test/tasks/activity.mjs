// A treasurer finds payments, learns why one was denied, and downloads a CSV file, a proof and a report.

import assert from "node:assert/strict";
import { copyFileSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { source } from "../repository.mjs";
import { MARKUP } from "../world.mjs";

const matches = (text, pattern) => Array.from(text.matchAll(pattern), ([, found]) => found);

/** Reads the `key: ["English", "中文"]` entries of the console's text files. */
function texts(...names) {
  const entry = /^ {2}"?([^\n":]+)"?: \[\s*"(.+?)",\s*"(.+?)",?\s*\],$/gm;
  const all = names.flatMap((name) => Array.from(source(`apps/console/src/text/${name}.ts`).matchAll(entry)));
  return new Map(all.map(([, key, english, chinese]) => [key, { english, chinese }]));
}

function everyCodeHasWords() {
  const all = texts("errors", "errors-of-keys", "activity", "activity-actions");
  const firstCells = matches(source("docs/reference/errors.md"), /^\| (`[^|]+)\|/gm).join("");
  const kinds = matches(source("node/events/src/kind.rs"), /^ {4}\w+ = "([a-z_.]+)";$/gm);
  // The index stores no events of nodes, no reminders, and no permitted uses of KEKs and card tokens.
  const indexed = kinds.filter((kind) => !/^node\.|^bundle\.(expir|renewal)|\.used$/.test(kind));
  const lists = [
    matches(firstCells, /`([A-Z_]+)`/g),
    Object.keys(JSON.parse(source("clients/reasons.json"))),
    matches(source("libs/domain/src/request/intent/actions.rs"), /^ {8}\w+: "(\w+)", /gm).map(
      (name) => `action ${name}`,
    ),
    indexed.filter((kind) => /^(request|limit|forward|export)\./.test(kind)),
    indexed.filter((kind) => !/^(request|limit|forward)\./.test(kind)).map((kind) => `report ${kind}`),
  ];
  for (const keys of lists) {
    assert(keys.length > 10, `a list was not read: ${keys}`);
    const lacksWords = (key) => !/[a-z]/.test(all.get(key)?.english ?? "") || !/\p{sc=Han}/u.test(all.get(key).chinese);
    assert.deepEqual(keys.filter(lacksWords), []);
  }
}

const loaded = (user) => user.page.locator("main:not(:has(.loading))").waitFor();

const rowOf = (user, id) => user.page.locator("tr", { has: user.page.locator(`a[href$="/${id}"]`) });

/** A row's text, with one plain space between words. */
const rowText = async (user, id) => (await rowOf(user, id).innerText()).replace(/\s+/g, " ");

async function listedIds(user) {
  await loaded(user);
  return user.page.locator("tbody a").evaluateAll((links) => links.map((link) => link.hash.split("/")[2]));
}

async function paymentsAreApartFromAdministration(world) {
  const { ids } = world;
  const dana = await world.open("dana", "activity");
  const expected = {
    paid: /2 500 USDC 2.500\.00 USD Hosting vendor Invoice 2026-117.* hot Ethereum [\d.]+ ETH Confirmed Reported by payouts-1/,
    sent: /480\.25 USDC .* Sent Reported by payouts-1/,
    base: /900 USDC .* hot Base .*Signed, not reported as sent/,
    bankFile: /4 430\.40 EUR FR1420041010050500013M02606 and 1 more bank Bank/,
    overLimit: /Denied Would exceed limit hot-eth-day/,
    psbt: /Denied Signing this transaction could lose money/,
    forward: /40\.00 EUR Card payment through route charge .*HTTP status 200/,
  };
  for (const [name, pattern] of Object.entries(expected)) assert.match(await rowText(dana, ids[name]), pattern);
  assert((await rowText(dana, ids.sent)).includes(`${MARKUP} ${MARKUP}`));
  assert(!(await listedIds(dana)).includes(ids.refresh));

  await dana.page.getByRole("searchbox").fill("spare");
  await dana.press("Search");
  await dana.page.getByRole("link", { name: "Show the matches under Administration" }).click();
  assert.match(await rowText(dana, ids.refresh), /Refreshed the shares of key spare payouts-1 Permitted/);
  assert.match(dana.page.url(), /#activity\/kind=admin&text=spare$/);
}

async function filtersAreKeptAndExported(world) {
  const { ids } = world;
  const dana = await world.open("dana", "activity/key=hot&state=signed&least=800&most=950");
  await dana.page.getByLabel(/^Chain/).selectOption({ label: "Base" });
  assert.deepEqual(await listedIds(dana), [ids.base]);
  const [, ...rows] = readFileSync(await dana.download("Download CSV"), "utf8")
    .trimEnd()
    .split("\r\n");
  assert.equal(rows.length, 1);
  assert.match(rows[0], new RegExp(`${ids.base}.*,900,"USDC".*"Base","eip155:8453",[\\d.]+,"ETH"`));

  await rowOf(dana, ids.base).getByRole("link").click();
  await dana.expectText("Request history");
  await dana.page.goBack();
  await dana.expectText("Found: 1");
  assert.equal(await dana.page.getByLabel(/^Chain/).inputValue(), "eip155:8453");

  await dana.fillField("Min. amount", "1,000");
  await dana.press("Search");
  await dana.expectText("The input is not valid");
  await dana.press("Clear filters");
  assert((await listedIds(dana)).includes(ids.bitcoin));
  assert.match(dana.page.url(), /#activity$/);

  await world.open("dana", "activity/key=globex-wallet");
  assert.deepEqual(await listedIds(dana), []);
}

async function denialsAreExplained(world) {
  const { ids } = world;
  const reason = async (name, id, options) =>
    (await world.open(name, `request/acme/${id}`, options)).page.locator("article .notice").innerText();
  assert.match(await reason("dana", ids.psbt), /could lose money.*explanation: .*output \d/s);
  assert.match(await reason("dana", ids.overLimit), /Limit hot-eth-day allows 1 ETH in 24 h/);
  assert.match(await reason("victor", ids.refused), /rule payouts-\w+ requires that .*\d\s000 USDC.*Other rules/s);
  assert.match(await reason("victor", ids.refused, { language: "zh" }), /策略不允许此请求.*未满足的条件/s);
  assert.match(await reason("victor", ids.psbt, { language: "zh" }), /PSBT：输出 \d：[\d ]*\p{sc=Han}/u);
  const [fred, gina] = [await world.open("fred", "activity"), await world.open("gina", "activity")];
  const denial = await fred.call("denial", { tenant: "acme", id: ids.refused });
  assert.deepEqual([denial.reason, denial.policy], ["POLICY_DENIED", null]);
  for (const call of ["denial", "proof_offer", "proof"])
    assert.equal((await gina.call(call, { tenant: "acme", id: ids.paid })).reason, "REQUEST_NOT_FOUND");
}

async function proofsVerifyAndAreWithheld(world) {
  const { cluster, ids } = world;
  const save = async (user, button, name) => copyFileSync(await user.download(button), join(cluster.dir, name));
  const verify = async (name, id, option = "") =>
    (await cluster.tally(`audit proof ${name} --bundle policy.bundle --request-id ${id}${option}`)).proven;

  // carol operates the requesting client.
  const carol = await world.open("carol", `request/acme/${ids.signed}`);
  await save(carol, "Download proof", "unsent.tlog-proof");
  await save(carol, "Download signed request", "unsent.tlog-proof.intent");
  assert((await verify("unsent.tlog-proof", ids.signed)).includes("content"));
  await cluster.tally(`request proof ${ids.signed} --out cli.tlog-proof`);
  assert.deepEqual(...["unsent", "cli"].map((name) => readFileSync(join(cluster.dir, `${name}.tlog-proof.intent`))));

  // fred has a view, and operates another client of the tenant, which is an auditor and may freeze keys.
  const fred = await world.open("fred", `request/acme/${ids.paid}`);
  await save(fred, "Download proof", "paid.tlog-proof");
  assert((await verify("paid.tlog-proof", ids.paid, " --without-intent")).includes("valid_signature"));
  assert.equal((await fred.call("proof", { tenant: "acme", id: ids.paid })).intent, null);
  await world.open("fred", `request/acme/${ids.sent}`);
  await fred.expectText("once the transaction is reported as confirmed");

  cluster.write("challenge.txt", "Sign in to example.com");
  const message = await cluster.request("sign btc --bitcoin-message challenge.txt --path m/0/0");
  const offers = [
    [fred, ids.signed, "not_confirmed"],
    [fred, ids.sent, "not_confirmed"],
    [fred, ids.bankFile, "operators_only"],
    [carol, message, "client_only"],
  ];
  for (const [user, id, offer] of offers) {
    assert.equal((await user.call("proof_offer", { tenant: "acme", id })).offer, offer);
    assert.equal((await user.call("proof", { tenant: "acme", id })).reason, "ACL");
  }
  await world.open("carol", "activity/kind=other");
  assert.match(await rowText(carol, message), /Sign a message with key btc payouts-1 Signed/);
}

async function reportHasBarsForMoneyAndPrints(world) {
  const dana = await world.open("dana", "reports");
  await dana.expectText("Shares refreshed");
  await dana.expectText("Signing this transaction could lose money");
  const ether = dana.page.locator(".payment-totals tr", { hasText: "0.85 ETH" });
  assert.equal(await ether.locator(".bar div").evaluate((bar) => bar.style.width), "100%");
  assert.match(readFileSync(await dana.download("Save as a file"), "utf8"), /<rect width="100\.0"[^>]*><\/svg>0\.85</);
  await dana.page.emulateMedia({ media: "print" });
  assert.deepEqual([await ether.isVisible(), await dana.page.locator("main form").isVisible()], [true, false]);
}

export default async function (world) {
  everyCodeHasWords();
  await paymentsAreApartFromAdministration(world);
  await filtersAreKeptAndExported(world);
  await denialsAreExplained(world);
  await proofsVerifyAndAreWithheld(world);
  await reportHasBarsForMoneyAndPrints(world);
}
