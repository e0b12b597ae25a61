// Two tenants see nothing of each other, and nobody sees a card number: in no page, file, response or error.

import assert from "node:assert/strict";
import { source } from "../repository.mjs";
import { checkScreens } from "../screens.mjs";
import { CARD_NUMBERS, GLOBEX, GLOBEX_PAYEE, SECOND_VENDOR, VENDOR } from "../world.mjs";
import { SINK_PATH } from "../world-policy.mjs";

const DAY_MS = 86_400_000;

/** The node's table of calls. */
const CALLS_SOURCE = "apps/helper/src/console.rs";

/** These show the whole bundle, which every client can fetch too. They need the screen `rules`. */
const WHOLE_BUNDLE = {
  rules: {},
  policy_files: {},
  payees: { text: "0x" },
  draft: { files: [{}, []] },
  renewal: {},
  replay: { file: "AA" },
};

/** These carry a passkey's signature, which nodes check like that of any other key, or they return nothing. */
const ACTIONS = ["say", "cancel", "sign", "stop", "unfreeze", "logout"];

/** The calls that name no object, with the widest parameters. */
function listingCalls() {
  const [search, tomorrow] = [{ filter: {}, after: "", language: "en" }, Math.ceil(Date.now() / DAY_MS) * DAY_MS];
  const report = { since: 0, until: tomorrow, language: "en" };
  return {
    ...Object.fromEntries(["overview", "limit_use", "waiting", "choices", "proposals"].map((name) => [name, {}])),
    ...Object.fromEntries(["nodes", "operations"].map((name) => [name, {}])),
    keys: { search: "", lacks_backup: false, offset: 0 },
    cards: { search: "", offset: 0 },
    forwards: { search: "", offset: 0 },
    outflow: { boundaries: [tomorrow - 2 * DAY_MS, tomorrow] },
    search,
    csv: search,
    report,
    report_file: { report, meanings: {} },
    freezable: { text: "" },
  };
}

/** The calls that name a request, a key or a token domain. */
const namingCalls = ({ tenant, id, key, domain }) => [
  ...["request", "denial", "proof_offer", "proof"].map((name) => [name, { tenant, id }]),
  ["key", { name: key }],
  ["derive", { name: key, path: "m/0/1" }],
  ["freezers", { key }],
  ["freezable", { text: key }],
  ["keys", { search: key, lacks_backup: false, offset: 0 }],
  ["cards", { search: domain, offset: 0 }],
  ["forwards", { search: domain, offset: 0 }],
  ["search", { filter: { key }, after: "", language: "en" }],
  ["search", { filter: { text: id }, after: "", language: "en" }],
];

const NOTHING = { tenant: "nobody", id: "f0".repeat(16), key: "no-key", domain: "no-domain" };

/** What each tenant owns, and the words and amounts that occur only in its data. */
function tenantsOf({ ids, addresses }) {
  const { globexPaid, globexPending, payroll, ...acmeIds } = ids;
  const acme = {
    objects: Object.values(acmeIds).map((id) => ({ tenant: "acme", id, key: "hot", domain: "cards" })),
    marks: [
      "acme",
      "payouts-1",
      "hot",
      "spare",
      "guarded",
      "Hosting vendor",
      "Invoice",
      "Landlord",
      "184250.75",
      "480.25",
    ],
    addresses: [addresses.hot, VENDOR, SECOND_VENDOR, "BE68539007547034"],
  };
  const globex = {
    objects: [globexPaid, globexPending, payroll].map((id) => ({
      tenant: "globex",
      id,
      key: "globex-wallet",
      domain: "globex-vault",
    })),
    marks: ["globex", "salaries", "975310", "642.31", "7531.86", "86420"],
    addresses: [addresses["globex-wallet"], GLOBEX_PAYEE, "DE89370400440532013000"],
  };
  return { acme, globex };
}

/** Matches amounts also in millionths, and names only as whole words, so that random digits cannot match. */
function patternOf({ objects, marks, addresses }) {
  const words = marks.flatMap((mark) => (Number(mark) ? [mark, Math.round(Number(mark) * 1e6)] : [mark]));
  const unique = [...objects.map(({ id }) => id), ...addresses.map((address) => address.replace(/^0x/, ""))];
  const all = [`(?<![\\w+/])(${words.join("|")})(?![\\w+])`, ...unique, ...CARD_NUMBERS, SINK_PATH];
  return new RegExp(`.{0,80}(${all.join("|").replaceAll(".", "\\.")}).{0,40}`, "i");
}

/** A fingerprint is six random words, and one of them can be the name of a key. */
const FINGERPRINT = /(?<="words":"|<code>)[a-z]+( [a-z]+){5}(?="|<\/code>)/g;

function leaks(pattern, place, text) {
  const found = pattern.exec(text.replaceAll("\u202f", "").replace(FINGERPRINT, ""));
  return found ? [`${place} has ${found[0]}`] : [];
}

function everyCallIsListed() {
  const served = [...source(CALLS_SOURCE).matchAll(/^ +"(\w+)" =>/gm)].map(([, name]) => name);
  const named = namingCalls(NOTHING).map(([name]) => name);
  const listed = new Set([...Object.keys({ ...WHOLE_BUNDLE, ...listingCalls() }), ...ACTIONS, ...named]);
  assert.deepEqual(served.sort(), [...listed].sort());
}

async function callFaults(user, person, other) {
  const [pattern, faults] = [patternOf(other), []];
  for (const [name, body] of Object.entries({ hello: {}, ...listingCalls() })) {
    const response = await user.call(name, body);
    if (response.status !== 200 && response.reason !== "ACL") faults.push(`${name} fails: ${JSON.stringify(response)}`);
    faults.push(...leaks(pattern, name, JSON.stringify(response)));
  }
  // Another tenant's object must be indistinguishable from one that does not exist.
  const answers = async (object) => {
    const all = [];
    for (const [name, body] of namingCalls(object)) {
      const { behind, ...response } = await user.call(name, body);
      all.push(
        `${name}: ${Object.values(object).reduce((text, word) => text.replaceAll(`"${word}"`, '"?"'), JSON.stringify(response))}`,
      );
    }
    return all;
  };
  const expected = await answers(NOTHING);
  faults.push(...expected.filter((answer) => answer.includes("MALFORMED")));
  for (const object of other.objects.slice(0, 3))
    faults.push(...(await answers(object)).filter((answer, index) => answer !== expected[index]));
  if (!(await user.call("hello")).me.rules)
    for (const [name, body] of Object.entries(WHOLE_BUNDLE))
      if ((await user.call(name, body)).reason !== "ACL") faults.push(`${name} is not refused`);
  return faults.map((fault) => `${person}, ${fault}`);
}

/** The same calls do show a tenant its own data, so they are well formed and the patterns can match. */
async function ownDataIsShown(user, own) {
  for (const name of ["waiting", "search", "csv", "report", "report_file", "keys", "cards", "choices", "limit_use"])
    assert.match(JSON.stringify(await user.call(name, listingCalls()[name])), patternOf(own), name);
  for (const [name, body] of namingCalls(own.objects[0]).filter(([name]) =>
    ["request", "key", "derive"].includes(name),
  ))
    assert.equal((await user.call(name, body)).status, 200, name);
}

/** Replays a draft that appends texts to the policy's files. */
async function replayWith(user, additions) {
  const { files } = await user.call("policy_files");
  for (const [name, text] of Object.entries(additions)) files[name] += `\n${text}\n`;
  const { checked, problem } = await user.call("draft", { files: [files, []] });
  assert(checked, problem);
  const replay = await user.call("replay", { file: checked.file });
  assert.equal(replay.status, 200);
  return replay;
}

async function replayCoversOnlyVisibleRequests(dana, { acme, globex }) {
  const forbid = (resource) => ({
    "policy.cedar": `@id("guess") forbid (principal, action == Action::"sign", ${resource});`,
  });
  const denyAll = JSON.stringify(await replayWith(dana, forbid("resource")));
  assert.match(denyAll, patternOf(acme));
  assert.doesNotMatch(denyAll, patternOf(globex));
  const unchanged = await replayWith(dana, {});
  assert.deepEqual(await replayWith(dana, forbid('resource == Key::"globex-wallet"')), unchanged);
  const limit = '[[limit]]\nid = "guess"\nkey = "globex-wallet"\nasset = "USDC"\nmax = "642"\nper = "24h"';
  assert.deepEqual(await replayWith(dana, { "limits.toml": limit }), unchanged);
}

/** The remaining budget of a shared limit depends on the payments of every tenant. */
async function approverSeesNoSharedBudget(world) {
  const gina = await world.user("gina");
  const { pending } = await gina.call("request", { tenant: "globex", id: world.ids.globexPending });
  assert.deepEqual(
    pending.limits.map(({ limit }) => limit),
    ["globex-usdc-day"],
  );
}

/** The page is given another tenant's request, so that it signs an approval of it. */
async function refusedApprovalRevealsNoRequest(world) {
  const id = world.ids.globexPending;
  const { status, ...request } = await (await world.user("gina")).call("request", { tenant: "globex", id });
  request.pending.asked.push("dana");
  const { page } = await world.user("dana");
  await page.route("**/api/request", (route) => route.fulfill({ json: request }));
  const dana = await world.open("dana", `request/globex/${id}`);
  const [response] = await Promise.all([page.waitForResponse("**/api/say"), dana.press("Approve")]);
  assert.deepEqual(
    (await response.json()).faults.map(({ reason }) => reason),
    ["REQUEST_NOT_FOUND"],
  );
  await page.unroute("**/api/request");
}

export default async function (world) {
  everyCallIsListed();
  const [tenants, faults] = [tenantsOf(world), []];
  const frozen = ["--key spare", `--key salaries${GLOBEX}`];
  for (const scope of frozen) await world.cluster.tally(`freeze ${scope}`);
  const { acme, globex } = tenants;
  for (const [person, other, extra] of [
    ["gina", acme, ["keys/globex-wallet", `request/globex/${world.ids.globexPending}`]],
    ["dana", globex, ["keys/hot", `request/acme/${world.ids.forward}`]],
  ]) {
    const check = async (user, name) =>
      name.startsWith("rules") ? [] : leaks(patternOf(other), "the page", await user.page.content());
    faults.push(...(await checkScreens(world, person, { extra }, check)));
  }
  for (const person of ["grace", "oscar", "nora"]) await world.open(person, "enrol");
  for (const [person, own] of Object.entries({ grace: globex, dana: acme }))
    await ownDataIsShown(await world.user(person), own);
  for (const [person, other] of [
    ["gina", acme],
    ["grace", acme],
    ["dana", globex],
    ["oscar", globex],
    ["nora", acme],
    ["nora", globex],
  ])
    faults.push(...(await callFaults(await world.user(person), person, other)));
  await replayCoversOnlyVisibleRequests(await world.user("dana"), tenants);
  await approverSeesNoSharedBudget(world);
  await refusedApprovalRevealsNoRequest(world);
  for (const scope of frozen) await world.cluster.tally(`unfreeze ${scope}`);
  assert(faults.length === 0, faults.join("\n"));
}
