// Usage: node tour.mjs TALLY EMPTY_FOLDER. Tests the console against real nodes. Each step depends on earlier ones.

import assert from "node:assert/strict";
import { createPublicKey } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { verifyAuthenticationResponse } from "@simplewebauthn/server";
import { isoCBOR } from "@simplewebauthn/server/helpers";
import { launch, User } from "./browser.mjs";
import { Cluster, LOOKALIKE, until } from "./cluster.mjs";

const MARKUP = '=1+1 <img src=x onerror="alert(1)">';
// Any key will do, except that of the console's own node.
const TLS = 'cert = "../node-2/node.pem"\nkey = "../node-2/node.key"\n';
const GLOBEX = " --profile globex/profile.toml";

const cluster = new Cluster(...process.argv.slice(2));
const browser = await launch();
// Dana and Erin have passkeys. The development cluster's trial users share the third browser context.
const [dana, erin, trialUser] = [
  await User.create(browser),
  await User.create(browser, { defaultBackupEligibility: true }),
  await User.create(browser),
];
const url = (node, screen = "") => `${cluster.consoleUrls[node - 1]}/#${screen}`;
const ids = {};

async function logInAs(name, node, screen) {
  await trialUser.page.context().clearCookies();
  await trialUser.open(url(node, screen));
  await trialUser.logIn(name);
}

async function download(user, button) {
  const [file] = await Promise.all([user.page.waitForEvent("download"), user.press(button)]);
  return file.path();
}

async function start() {
  await cluster.init();
  // Until the restart, one console uses TLS, as all do in production.
  cluster.editFile("node-3/node.toml", (text) => text.replace("[console]\n", `[console]\n${TLS}`));
  await cluster.up();
  const [page] = await once(
    get(cluster.consoleUrls[2].replace("http:", "https:"), { ca: cluster.read("ca.pem"), family: 4 }),
    "response",
  );
  assert.equal(page.resume().statusCode, 200);
  await cluster.tally("key create hot --scheme ecdsa-secp256k1 --threshold 2");
  await cluster.tally(`key create salaries --scheme ed25519 --threshold 2 --purpose transaction${GLOBEX}`);
}

async function usersEnrolAndAdminsSign() {
  await logInAs("alice", 1, "rules/change");
  await trialUser.expand("Add a user");
  for (const [name, user] of Object.entries({ dana, erin })) {
    await user.open(url(1, "enrol"));
    await user.page.getByLabel("Your name").fill(name);
    await user.fillField("Device name", "phone");
    await user.press("Create passkey");
    user.entry = await user.page.locator("pre").innerText();
    await trialUser.page.getByLabel("Passkey entry from").fill(user.entry);
    await trialUser.page.getByLabel("Add to group treasury").check();
    await trialUser.press("Add to the draft");
    await trialUser.expectText(await user.page.locator(".verdict").innerText());
  }
  assert.match(erin.entry, /synced = true/);
  await dana.checkAccessibility("enrol");
  const [id, key] = ["id", "key"].map((name) => dana.entry.match(new RegExp(`^${name} = "(.*)"`, "m"))[1]);
  const touch = { credential: id, assertions: [[id, id, id]] };
  const untested = { person: "dana", label: "phone", admin: false, synced: false, id, key, touch };
  assert.equal((await dana.call("enrol", untested)).status, 403, "enrolment needs a valid test signature");
  await dana.open(url(1));
  await dana.checkAccessibility("login");
  await dana.press("Log in with a passkey");
  await dana.expectText("This passkey is not in the active policy");
  await trialUser.page.reload();
  await trialUser.press("Sign as admin");
  await trialUser.expectText("You signed the draft");
  await logInAs("bob", 1, "waiting");
  await trialUser.page.getByRole("link", { name: "Version 2 needs admin signatures" }).click();
  await trialUser.press("Open");
  await trialUser.press("Sign as admin");
  await trialUser.expectText(/Version 2 (was proposed|is active)/);
  await cluster.waitForVersion(2);
}

/** Verifies the passkey's assertion with an independent WebAuthn library. */
async function verifyIndependently(
  { credential, assertions: [[authenticatorData, clientDataJSON, signature]] },
  origin,
) {
  const der = Buffer.from(dana.entry.match(/\nkey = "(.*)"/)[1], "base64url");
  const { x, y } = createPublicKey({ key: der, format: "der", type: "spki" }).export({ format: "jwk" });
  const bytes = (text) => new Uint8Array(Buffer.from(text, "base64url"));
  const publicKey = isoCBOR.encode(
    new Map([
      [1, 2],
      [3, -7],
      [-1, 1],
      [-2, bytes(x)],
      [-3, bytes(y)],
    ]),
  );
  const response = {
    id: credential,
    rawId: credential,
    type: "public-key",
    response: { authenticatorData, clientDataJSON, signature },
  };
  const expected = { expectedChallenge: () => true, expectedOrigin: origin, expectedRPID: "localhost" };
  assert(
    (
      await verifyAuthenticationResponse({
        response,
        ...expected,
        credential: { id: credential, publicKey, counter: 0 },
      })
    ).verified,
  );
}

async function twoUsersApproveAtTwoNodes() {
  ids.first = await cluster.pay(2500, "Invoice 2026-117, servers in December");
  await dana.open(url(1, "waiting"));
  await dana.logIn();
  for (const text of [
    "2\u202f500 USDC",
    "Hosting vendor",
    "0x70997970C51812dc3A010C7d01b50e0d17dc79C8",
    "Transfer on Ethereum",
    "payouts-1 (tenant acme)",
    "Invoice 2026-117",
    "payouts-large",
    "2 of treasury (alice, bob, dana, erin)",
    "47\u202f500 USDC of 50\u202f000 USDC",
    "never paid this payee",
  ]) {
    assert((await dana.text()).includes(text), `${text}: ${await dana.text()}`);
  }
  await dana.checkAccessibility("waiting");

  // Make the console show a tenth of the amount. It signs the displayed text, so the node rejects the approval.
  await dana.page.route("**/api/waiting", async (route) => {
    const response = await route.fetch({
      headers: { ...(await route.request().allHeaders()), "sec-fetch-site": "same-origin" },
    });
    await route.fulfill({ response, body: (await response.text()).replace("2500 USDC", "250 USDC") });
  });
  await dana.open(url(1, "waiting"));
  await dana.expectText("250 USDC");
  await dana.press("Approve");
  await dana.expectText("The request shown here does not match the node's copy");
  await dana.page.unrouteAll();

  await dana.open(url(1, "waiting"));
  await dana.cdp.send("WebAuthn.setResponseOverrideBits", { ...dana.device, isBadUV: true });
  await dana.press("Approve");
  await dana.expectText("the device did not verify its user");
  await dana.cdp.send("WebAuthn.setResponseOverrideBits", dana.device);

  // Approve using only the keyboard. Enter approves only when the button has focus.
  await dana.open(url(1, `request/acme/${ids.first}`));
  await dana.expectText("Request history");
  const approvalCall = dana.page.waitForRequest("**/api/say");
  for (const key of ["Enter", "Tab", "Tab", "Tab", "Enter"]) await dana.page.keyboard.press(key);
  await dana.expectText("You approved this request");
  await verifyIndependently((await approvalCall).postDataJSON().touch, cluster.consoleUrls[0]);

  await erin.open(url(2, "waiting"));
  await erin.logIn();
  await erin.expectText("1 of treasury (alice, bob, erin)");
  await erin.press("Approve");
  await erin.expectText("You approved this request");
  await cluster.waitForState(ids.first, "completed");
  await erin.expectText("Signed, not reported as sent");
}

async function batchApprovalRejectionAndCancellation() {
  const both = [await cluster.pay(1100, MARKUP), await cluster.pay(1200, "second")];
  [ids.lookalike, ids.unwanted] = [await cluster.pay(77, "urgent", LOOKALIKE), await cluster.pay(1300, "unwanted")];
  await dana.open(url(1, "waiting"));
  const card = (text) => dana.page.locator("tr", { hasText: text });
  assert.match(await card("urgent").innerText(), /Warning/);
  assert.doesNotMatch(await card("second").innerText(), /Warning|Needs attention/);
  assert.equal(await dana.page.locator("main img").count(), 0);
  for (const note of [MARKUP, "second"]) await card(note).getByLabel("Select for batch approval").check();
  await dana.checkAccessibility("list");
  await dana.press("Review 2 selected");
  await dana.press("Approve 2 selected: 2\u202f300 USDC");
  await dana.expectText("You approved 2 of 2");
  for (const id of both) {
    await cluster.tally(`approve ${id} --key client/people/alice.key --yes`);
    await cluster.waitForState(id, "completed");
  }
  await dana.open(url(1, "waiting"));
  for (const key of ["j", "Enter"]) await dana.page.keyboard.press(key);
  await dana.expectText("resembles another known address");
  await dana.press("Reject…");
  await dana.fillField("Reason", "地址不对");
  await dana.checkAccessibility("request");
  await dana.press("Confirm rejection");
  await dana.expectText("Rejected by dana: 地址不对");
  assert.match(await dana.text(), /77 USDC\s+Rejected by approver/);
  await logInAs("carol", 2, `request/acme/${ids.unwanted}`);
  await trialUser.expectText("You operate the requesting client");
  await trialUser.expand("Cancel request");
  await trialUser.press("Confirm cancellation");
  await trialUser.expectText("You cancelled this request");
  assert.equal((await cluster.tally(`request show ${ids.unwanted}`)).reason, "CANCELLED");
}

async function usersSeeOnlyPermittedRequests() {
  const id = await cluster.request(`sign salaries --payment payroll.xml --valid-for 2h${GLOBEX}`);
  const visibleData = async (user) => {
    const query = { filter: {}, after: "", language: "en" };
    const calls = [
      ["waiting"],
      ["search", query],
      ["csv", query],
      ["report", { since: 0, until: Date.now() + 1e6, language: "en" }],
      ["nodes"],
    ];
    const responses = [];
    for (const call of calls) responses.push(await user.call(...call));
    assert(
      responses.every(({ status }) => status === 200),
      JSON.stringify(responses),
    );
    return JSON.stringify(responses);
  };
  const assertHidden = async () => {
    assert.doesNotMatch(await visibleData(dana), /globex|salaries|DE89/);
    assert.equal((await dana.call("request", { tenant: "globex", id })).reason, "REQUEST_NOT_FOUND");
  };
  await assertHidden();
  await logInAs("bob", 1, "waiting");
  await trialUser.expectText("8\u202f100.50 EUR");
  await trialUser.checkAccessibility("payroll");
  await trialUser.press("Approve");
  await cluster.waitForState(id, "completed", GLOBEX);
  await assertHidden();
  assert.match(await visibleData(trialUser), /DE89370400440532013000/);
  assert.equal((await cluster.tryTally(`report --since 1d --all-tenants${GLOBEX}`)).reason, "ACL");
}

async function activityAndReports() {
  await cluster.pay(900, "small");
  await cluster.pay(4500, "too much");
  await cluster.tally(`request outcome ${ids.first} final --transaction 0xfeed`);
  assert.equal((await cluster.tryTally(`request outcome ${ids.lookalike} sent`)).reason, "PARAMETER_RANGE");
  await dana.open(url(1, "activity"));
  await dana.expectText(/^Confirmed$/);
  await dana.checkAccessibility("activity");
  await dana.page.keyboard.press("/");
  await dana.page.keyboard.type("HOSTING");
  await dana.fillField("Min. amount", "1000");
  await dana.fillField("Max. amount", "1250");
  await dana.press("Search");
  await dana.expectText("Found: 2");
  const csv = readFileSync(await download(dana, "Download CSV"), "utf8");
  assert(
    csv.startsWith("\ufeff") &&
      csv.includes(`"'=1+1 <img src=x onerror=""alert(1)"">"`) &&
      csv.includes('"alice dana"'),
    csv,
  );
  await dana.open(url(1, "reports"));
  await dana.expectText("How to check this report");
  assert.match(await dana.text(), /Signatures\s+4\s+Denied\s+1\s+Approvals\s+6\s+Rejections\s+1/);
  await dana.checkAccessibility("reports");

  const list = async (filter) => (await cluster.tally(`request list ${filter}`)).requests;
  const [{ request_id, details }] = await list("--amount 2500 --payee hosting --since 1h");
  assert.deepEqual([request_id, details.state], [ids.first, "final"]);
  assert.match(details.transaction, /^0x[0-9a-f]{64}$/, "the transaction ID must come from the node, not the client");
  for (const reversed of ["--amount 5000..100", "--since 1h --until 2h"]) {
    assert.equal((await cluster.tryTally(`request list ${reversed}`)).reason, "PARAMETER_RANGE");
  }
  assert.equal((await list("--state rejected"))[0].details.reason, "地址不对");
  assert.equal((await list("--limit 1"))[0].details.payments[0].amount, "4500");
  for (const file of ["report.html", "report.csv"]) await cluster.tally(`report --since 1d --out ${file}`);
  assert(cluster.read("report.csv").includes(ids.first) && !cluster.read("report.csv").includes("globex"));
  ids.root = cluster.read("report.html").match(/--root (node-1:\d+:[0-9a-f]{64})/)[1];
}

async function rulesChangeByFormAndAsText() {
  await logInAs("alice", 1, "rules/change");
  await trialUser.expand("Change a limit");
  await trialUser.fillField("New maximum", "800");
  await trialUser.press("Add to the draft");
  await trialUser.expectText("1 of 1 changed or failed");
  await trialUser.expectText("Test cases that fail with this draft: 1");
  assert.match(await trialUser.text(), /a small payment\s+permit.*\s+deny.*VELOCITY_LIMIT/);
  await trialUser.press("Replay the last 30 days");
  await trialUser.expectText(/requests in your views, [1-9] would have a different outcome: [1-9] more restrictive/);
  await trialUser.checkAccessibility("rules");
  await trialUser.press("Discard");
  await trialUser.page.getByText("Draft of version").waitFor({ state: "detached" });
  await trialUser.expand("Edit the policy files as text");
  await trialUser.page.getByLabel(/^File/).selectOption("console.toml");
  const text = trialUser.page.getByLabel(/^Text/);
  await text.fill(`pages_needed = 9\n${await text.inputValue()}`);
  await trialUser.press("Check");
  await trialUser.expectText("console.toml:1:");
  await text.fill((await text.inputValue()).replace("= 9", "= 2"));
  await trialUser.press("Check");
  await trialUser.expectText("This change takes effect immediately");
  await trialUser.press("Sign as admin");
  await trialUser.expectText("You signed the draft");
  // The second admin uses the CLI.
  const file = await download(trialUser, "Save as a file");
  await cluster.tally("policy fetch next --out 2.bundle");
  cluster.editFile("next/console.toml", (before) => `pages_needed = 2\n${before}`);
  cluster.editFile("next/bundle.toml", (before) => before.replace(/version = \d+/, "version = 3"));
  await cluster.tally("policy sign next --previous 2.bundle --key client/admins/bob.key --out", file);
  await cluster.tally("policy propose", file);
  await cluster.waitForVersion(3);
}

async function approvalRequiresTwoConsoles() {
  const id = await cluster.pay(3000, "large");
  await dana.open(url(1, "waiting"));
  await dana.press("Approve");
  const link = await dana.page.getByRole("link", { name: "Confirm at node-2" }).getAttribute("href");
  assert.deepEqual((await cluster.tally(`request show ${id}`)).said, []);
  // The second console detects that the first one obtained a signature for a different request.
  const partial = JSON.parse(Buffer.from(link.split("/").at(-1), "base64url"));
  ids.undecided = await cluster.pay(3100, "another");
  const other = { ...partial, requests: [["acme", ids.undecided]] };
  await dana.open(url(2, `confirm/${Buffer.from(JSON.stringify(other)).toString("base64url")}`));
  await dana.logIn();
  await dana.expectText("The content you signed in the other console differs");
  await dana.open(link);
  await dana.checkAccessibility("confirm");
  await dana.press("Approve");
  await dana.expectText("You approved this request");
  await cluster.tally(`approve ${id} --key client/people/bob.key --yes`);
  await cluster.waitForState(id, "completed");
}

function rawRequest(path, headers, method = "POST", body = "{}") {
  return new Promise((resolve, reject) => {
    const call = request(
      cluster.consoleUrls[0].replace("localhost", "127.0.0.1") + path,
      { method, headers },
      (response) => resolve(response.resume()),
    );
    call.on("error", reject).end(method === "POST" ? body : undefined);
  });
}

async function apiRejectsCrossOriginCallsAndReplays() {
  await dana.page.context().clearCookies();
  await dana.open(url(1));
  const login = dana.page.waitForRequest("**/api/login");
  await dana.logIn();
  const [{ name, value, httpOnly, sameSite }] = await dana.page.context().cookies();
  assert.deepEqual([httpOnly, sameSite], [true, "Strict"]);
  const [origin, host] = [cluster.consoleUrls[0], new URL(cluster.consoleUrls[0]).host];
  const good = {
    host,
    origin,
    cookie: `${name}=${value}`,
    "sec-fetch-site": "same-origin",
    "content-type": "application/json",
  };
  for (const [change, status] of [
    [{}, 200],
    [{ cookie: `${name}=x` }, 401],
    [{ origin: cluster.consoleUrls[1] }, 403],
    [{ "sec-fetch-site": "same-site" }, 403],
    [{ "content-type": "text/plain" }, 403],
    [{ host: "rebound.example" }, 421],
  ]) {
    assert.equal((await rawRequest("/api/waiting", { ...good, ...change })).statusCode, status, JSON.stringify(change));
  }
  assert.equal((await rawRequest("/api/waiting", good, "GET")).statusCode, 403);
  assert.equal(
    (await rawRequest("/api/login", good, "POST", (await login).postData())).statusCode,
    422,
    "a login cannot be replayed",
  );
  const { headers } = await rawRequest("/", { host }, "GET");
  assert.match(
    headers["content-security-policy"],
    /script-src 'self';.*frame-ancestors 'none'; require-trusted-types-for/,
  );
  assert.equal(headers["cache-control"], "no-store");
  // Login gives read access only: its assertion is not valid for any other message.
  assert.equal(
    (await dana.call("say", { payloads: ["AA"], touch: (await login).postDataJSON().touch })).reason,
    "PASSKEY",
  );
}

async function operatorVetoesAndFreezes() {
  await cluster.down();
  cluster.configure((text) => text.replace('delay_max = "1s"\n', "").replace(`[console]\n${TLS}`, "[console]\n"));
  await cluster.up();
  await logInAs("alice", 1, "rules/change");
  await trialUser.expand("Add a payee");
  await trialUser.fillField("Address or IBAN", LOOKALIKE);
  await trialUser.fillField("Name", "New <b>vendor</b>");
  await trialUser.press("Add to the draft");
  await trialUser.expectText("it is time-locked for 24 hours");
  // Each admin must now sign in two consoles, carrying the draft between them as a file.
  for (const [admin, node, expected] of [
    [null, 1, "does not count yet"],
    ["alice", 2, "You signed the draft"],
    ["bob", 2, "does not count yet"],
    ["bob", 3, "was proposed"],
  ]) {
    if (admin) {
      const file = await download(trialUser, "Save as a file");
      await logInAs(admin, node, "rules/change");
      await trialUser.expand("Open a draft from a file");
      await trialUser.page.getByLabel("Bundle file saved by").setInputFiles(file);
    }
    await trialUser.press("Sign as admin");
    await trialUser.expectText(expected);
  }
  await logInAs("carol", 1, "nodes");
  await trialUser.expectText("The cluster is healthy");
  await trialUser.expectText("The policy bundle (admins must renew it)");
  await trialUser.checkAccessibility("nodes");
  await trialUser.press("Veto");
  await trialUser.expectText("You vetoed the policy change");
  await trialUser.press("Freeze…");
  await trialUser.press(/^hot/);
  await trialUser.press("Freeze key hot");
  await trialUser.expectText("Frozen: key hot");
  assert.equal((await cluster.tryTally("sign hot --evm-tx examples/usdc-250.json")).reason, "FROZEN");
}

async function unfreezeNeedsTwoConsoles() {
  const card = trialUser.page.locator(".frozen", { hasText: "Whole cluster" });
  await trialUser.press("Freeze…");
  // The keys arrive after the dialog has opened, and move the button below them.
  await trialUser.page.getByRole("button", { name: /^hot/ }).waitFor();
  await trialUser.press("Whole cluster");
  await trialUser.press("Freeze the whole cluster");
  await trialUser.press("Unfreeze…", card);
  await trialUser.press("Unfreeze the whole cluster");
  const link = await trialUser.page.getByRole("link", { name: "Confirm at node-2" }).getAttribute("href");
  const [address, handover] = [url(2, "nodes"), JSON.parse(Buffer.from(link.split("/").at(-1), "base64url"))];
  // The second console detects that the first one obtained a signature for a different intent.
  const forged = { ...handover, order: { ...handover.order, note: "Something else" } };
  await logInAs("carol", 2, "nodes");
  await until("node-2 has both freezes", async () => (await trialUser.call("nodes")).freezes.length === 2);
  await trialUser.open(`${address}/${Buffer.from(JSON.stringify(forged)).toString("base64url")}`);
  assert.match(await trialUser.text(), /It may be compromised/);
  await trialUser.open(link);
  await trialUser.page.getByLabel("I know the cause of each freeze").check();
  await trialUser.press("Unfreeze the whole cluster");
  await trialUser.expectText("The freezes that you confirmed were lifted");
  const { freezes } = await trialUser.call("nodes");
  assert.deepEqual(
    freezes.map(({ key }) => key),
    ["hot"],
  );
}

async function screensRenderInChinese() {
  await logInAs("alice", 1, "rules");
  assert.doesNotMatch(await trialUser.text(), /Version 4/, "a proposed draft must not be listed as needing signatures");
  await trialUser.open(url(1));
  await trialUser.switchLanguage("中文");
  await trialUser.expectText("待你处理");
  const screens = {
    waiting: "仍需批准",
    activity: "已确认",
    reports: "如何核验本报告",
    rules: "收款方在名单",
    nodes: "已冻结",
    enrol: "创建通行密钥",
    [`request/acme/${ids.first}`]: "dana 批准",
  };
  for (const [screen, text] of Object.entries(screens)) {
    await trialUser.open(url(1, screen));
    await trialUser.page.getByText(text).locator("visible=true").first().waitFor();
    if (process.env.TALLY_SCREENSHOTS || screen === "waiting")
      await trialUser.checkAccessibility(`zh-${screen.split("/")[0]}`);
  }
  await trialUser.switchLanguage("English");
}

async function approverRejectsWhileARuleDenies() {
  await cluster.tally("policy fetch halt --out 3.bundle");
  cluster.append("halt/policy.cedar", '@id("halt") forbid (principal, action == Action::"sign", resource);\n');
  cluster.editFile("halt/tests/small.case.toml", (before) => before.replace('"permit"', '"deny"'));
  cluster.editFile("halt/bundle.toml", (before) => before.replace(/version = \d+/, "version = 5"));
  const admins = "--key client/admins/alice.key --key client/admins/bob.key";
  await cluster.tally(`policy sign halt --previous 3.bundle ${admins} --out 5.bundle`);
  await cluster.tally("policy propose 5.bundle");
  await cluster.waitForVersion(5);

  await logInAs("alice", 1, `request/acme/${ids.undecided}`);
  await trialUser.press("Reject…");
  await trialUser.fillField("Reason", "wrong payee");
  await trialUser.press("Confirm rejection");
  await trialUser.expectText("Rejected by alice: wrong payee");
}

async function offlineAuditIdentifiesApprovers() {
  await cluster.tally("audit export --out logs");
  await cluster.down();
  const verify = "audit verify logs --bundle policy.bundle --root";
  for (const { approvals } of (await cluster.tally(`${verify} ${ids.root}`)).logs) {
    const named = approvals
      .filter(({ request_id }) => request_id === ids.first)
      .map(({ person, key }) => `${person} ${key.split(":")[0]}`);
    assert.deepEqual(named, ["dana passkey", "erin passkey"]);
  }
  assert.equal((await cluster.tryTally(`${verify} ${ids.root.replace(/:\d+:/, ":5:")}`)).verified, false);
}

async function everyScreenShowsTheBundlesExpiry() {
  for (const [days, banner] of [
    [23, "The policy bundle expires on"],
    [31, "The policy bundle expired on"],
  ]) {
    await cluster.down();
    process.env.TALLY_TEST_CLOCK_OFFSET_MS = days * 86_400_000;
    await (days < 30 ? cluster.up() : assert.rejects(cluster.up(), /bundle EXPIRED/));
    await logInAs("alice", 1, "rules");
    for (const screen of ["activity", "reports", "rules", "nodes", "waiting"]) {
      await trialUser.open(url(1, screen));
      await trialUser.expectText(banner);
    }
  }
  await trialUser.expectText("No request can reach you");
  await trialUser.checkAccessibility("expired");
}

const STEPS = [
  start,
  usersEnrolAndAdminsSign,
  twoUsersApproveAtTwoNodes,
  batchApprovalRejectionAndCancellation,
  usersSeeOnlyPermittedRequests,
  activityAndReports,
  rulesChangeByFormAndAsText,
  approvalRequiresTwoConsoles,
  apiRejectsCrossOriginCallsAndReplays,
  operatorVetoesAndFreezes,
  unfreezeNeedsTwoConsoles,
  screensRenderInChinese,
  approverRejectsWhileARuleDenies,
  offlineAuditIdentifiesApprovers,
  everyScreenShowsTheBundlesExpiry,
];

try {
  for (const step of STEPS) {
    console.log(`${Math.round(process.uptime())} s: ${step.name}`);
    await step();
    assert.deepEqual(
      [dana, erin, trialUser].flatMap((user) => user.errors),
      [],
    );
  }
} catch (error) {
  for (const user of [dana, erin, trialUser])
    console.log(`${user.page.url()}\n${(await user.text().catch(() => "")).slice(0, 1500)}\n`);
  console.log(readFileSync(join(cluster.dir, "node-1/tallyd.log"), "utf8").slice(-2000));
  throw error;
} finally {
  await browser.close();
  await cluster.down();
}
