// node tour.mjs TALLY EMPTY_FOLDER: persons use the console of real nodes. Each part builds on those before.

import assert from "node:assert/strict";
import { createPublicKey } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import { verifyAuthenticationResponse } from "@simplewebauthn/server";
import { isoCBOR } from "@simplewebauthn/server/helpers";
import { launch, Person } from "./browser.mjs";
import { Cluster, TWIN, VENDOR } from "./cluster.mjs";

const MARKUP = '=1+1 <img src=x onerror="alert(1)">';
const TLS = 'cert = "node.pem"\nkey = "node.key"\n';
const GLOBEX = " --profile globex/profile.toml";

const cluster = new Cluster(...process.argv.slice(2));
const browser = await launch();
// Dana and erin have devices. At the desk persons of the development cluster take turns.
const [dana, erin, desk] = [
  await Person.with(browser),
  await Person.with(browser, { defaultBackupEligibility: true }),
  await Person.with(browser),
];
const at = (node, screen = "") => `${cluster.pages[node - 1]}/#${screen}`;
const ids = {};

async function sits(name, node, screen) {
  await desk.page.context().clearCookies();
  await desk.open(at(node, screen));
  await desk.logIn(name);
}

async function saved(person, button) {
  const [file] = await Promise.all([person.page.waitForEvent("download"), person.press(button)]);
  return file.path();
}

async function start() {
  await cluster.make();
  // Until the nodes are started again, one page has a certificate, as all have in production.
  cluster.change("node-3/node.toml", (text) => text.replace("[console]\n", `[console]\n${TLS}`));
  await cluster.up();
  const [page] = await once(
    get(cluster.pages[2].replace("http:", "https:"), { ca: cluster.read("ca.pem"), family: 4 }),
    "response",
  );
  assert.equal(page.resume().statusCode, 200);
  await cluster.tally("key create hot --scheme ecdsa-secp256k1 --threshold 2");
  await cluster.tally(`key create salaries --scheme ed25519 --threshold 2 --purpose transaction${GLOBEX}`);
}

async function personsEnrolAndAdminsSign() {
  await sits("alice", 1, "rules");
  await desk.unfold("Add a person");
  for (const [name, person] of Object.entries({ dana, erin })) {
    await person.open(at(1, "enrol"));
    await person.page.getByLabel("Your name").fill(name);
    await person.write("Which device is it?", "phone");
    await person.press("Make the passkey");
    person.entry = await person.page.locator("pre").innerText();
    await desk.page.getByLabel("The entry that").fill(person.entry);
    await desk.page.getByLabel("Joins treasury").check();
    await desk.press("Add to the draft");
    await desk.sees(await person.page.locator(".verdict").innerText());
  }
  assert.match(erin.entry, /synced = true/);
  await dana.examine("enrol");
  await dana.open(at(1));
  await dana.examine("login");
  await dana.press("Log in with a passkey");
  await dana.sees("The active rules do not have this passkey");
  await desk.page.reload();
  await desk.press("Sign as admin");
  await desk.sees("You have signed");
  await sits("bob", 1, "");
  await desk.page.getByRole("link", { name: "Version 2 waits for admins" }).click();
  await desk.press("Open");
  await desk.press("Sign as admin");
  await desk.sees(/Version 2 is (proposed|active)/);
  await cluster.active(2);
}

/** Another library checks what the passkey has signed for the node. */
async function verifyElsewhere({ credential, assertions: [[authenticatorData, clientDataJSON, signature]] }, origin) {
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

async function twoPersonsApproveAtTwoNodes() {
  ids.first = await cluster.pay(2500, "Invoice 2026-117, servers in December");
  await dana.open(at(1));
  await dana.logIn();
  for (const text of [
    "2\u202f500 USDC",
    "Hosting vendor",
    VENDOR,
    "payouts-1 of acme",
    "Invoice 2026-117",
    "payouts-large",
    "2 of treasury (alice, bob, dana, erin)",
    "47\u202f500 of 50\u202f000",
    "never paid this payee",
  ]) {
    assert((await dana.text()).includes(text), `${text}: ${await dana.text()}`);
  }
  await dana.examine("waiting");

  // The page is made to show a tenth of the amount. It signs what it shows, and the node refuses that.
  await dana.page.route("**/api/waiting", async (route) => {
    const response = await route.fetch({
      headers: { ...(await route.request().allHeaders()), "sec-fetch-site": "same-origin" },
    });
    await route.fulfill({ response, body: (await response.text()).replace("2500 USDC", "250 USDC") });
  });
  await dana.open(at(1));
  await dana.sees("250 USDC");
  await dana.press("Approve");
  await dana.sees("What this page showed is not what the node has");
  await dana.page.unrouteAll();

  await dana.open(at(1));
  await dana.protocol.send("WebAuthn.setResponseOverrideBits", { ...dana.device, isBadUV: true });
  await dana.press("Approve");
  await dana.sees("the device did not verify its user");
  await dana.protocol.send("WebAuthn.setResponseOverrideBits", dana.device);

  // By the keyboard alone; and no key but Enter on the button approves.
  await dana.open(at(1));
  for (const key of ["j", "Enter"]) await dana.page.keyboard.press(key);
  await dana.sees("Its story");
  const said = dana.page.waitForRequest("**/api/say");
  for (const key of ["Enter", "Tab", "Tab", "Enter"]) await dana.page.keyboard.press(key);
  await dana.sees("You have approved it");
  await verifyElsewhere((await said).postDataJSON().touch, cluster.pages[0]);

  await erin.open(at(2));
  await erin.logIn();
  await erin.sees("1 of treasury (alice, bob, erin)");
  await erin.press("Approve");
  await erin.sees("You have approved it");
  await cluster.becomes(ids.first, "completed");
  await erin.sees("Signed, not known to be sent");
}

async function aListARejectionAndACancellation() {
  const both = [await cluster.pay(1100, MARKUP), await cluster.pay(1200, "second")];
  [ids.twin, ids.unwanted] = [await cluster.pay(77, "urgent", TWIN), await cluster.pay(1300, "unwanted")];
  await dana.open(at(1));
  const card = (text) => dana.page.locator("article", { hasText: text });
  assert.match(await card("urgent").innerText(), /looks like another one/);
  assert.doesNotMatch(await card("second").innerText(), /never paid/);
  assert.equal(await dana.page.locator("main img").count(), 0);
  for (const note of [MARKUP, "second"]) await card(note).getByLabel("Approve with others").check();
  await dana.examine("list");
  await dana.press("Approve 2 with one touch 2\u202f300 USDC");
  await dana.sees("You have approved 2 of 2");
  for (const id of both) {
    await cluster.tally(`approve ${id} --key client/people/alice.key --yes`);
    await cluster.becomes(id, "completed");
  }
  await dana.open(at(1, `request/acme/${ids.twin}`));
  await dana.unfold("Reject");
  await dana.write("Reason", "地址不对");
  await dana.examine("request");
  await dana.press("Reject for good");
  await dana.sees("dana rejects: 地址不对");
  assert.match(await dana.text(), /State\s+Rejected/);
  await sits("carol", 2, `request/acme/${ids.unwanted}`);
  await desk.sees("You operate the client that asks");
  await desk.unfold("Take it back");
  await desk.press("Take it back for good");
  await desk.sees("You have taken it back");
  assert.equal((await cluster.tally(`request show ${ids.unwanted}`)).reason, "CANCELLED");
}

async function eachSeesTheirOwn() {
  const id = await cluster.request(`sign salaries --payment payroll.xml --valid-for 2h${GLOBEX}`);
  const everything = async (person) => {
    const wanted = { filter: {}, after: "", language: "en" };
    const calls = [
      ["waiting"],
      ["search", wanted],
      ["csv", wanted],
      ["report", { since: 0, until: Date.now() + 1e6, language: "en" }],
      ["nodes"],
    ];
    const answers = [];
    for (const call of calls) answers.push(await person.call(...call));
    assert(
      answers.every(({ status }) => status === 200),
      JSON.stringify(answers),
    );
    return JSON.stringify(answers);
  };
  const isHidden = async () => {
    assert.doesNotMatch(await everything(dana), /globex|salaries|DE89/);
    assert.equal((await dana.call("request", { tenant: "globex", id })).reason, "REQUEST_NOT_FOUND");
  };
  await isHidden();
  await sits("bob", 1, "");
  await desk.sees("8\u202f100.50 EUR");
  await desk.examine("payroll");
  await desk.press("Approve");
  await cluster.becomes(id, "completed", GLOBEX);
  await isHidden();
  assert.match(await everything(desk), /DE89370400440532013000/);
  assert.equal((await cluster.ask(`report --since 1d --all-tenants${GLOBEX}`)).reason, "ACL");
}

async function activityAndReports() {
  await cluster.pay(900, "small");
  await cluster.pay(4500, "too much");
  await cluster.tally(`request outcome ${ids.first} final --transaction 0xfeed`);
  assert.equal((await cluster.ask(`request outcome ${ids.twin} sent`)).reason, "PARAMETER_RANGE");
  await dana.open(at(1, "activity"));
  await dana.sees("Paid");
  await dana.examine("activity");
  await dana.page.keyboard.press("/");
  await dana.page.keyboard.type("HOSTING");
  await dana.write("Amount from", "1000");
  await dana.write("Amount up to", "1250");
  await dana.press("Search");
  await dana.sees("Found: 2");
  const csv = readFileSync(await saved(dana, "Download CSV"), "utf8");
  assert(
    csv.startsWith("\ufeff") &&
      csv.includes(`"'=1+1 <img src=x onerror=""alert(1)"">"`) &&
      csv.includes('"alice dana"'),
    csv,
  );
  await dana.open(at(1, "reports"));
  await dana.sees("How to check this report");
  assert.match(await dana.text(), /Signatures\s+4\s+Refusals\s+1\s+Approvals\s+6\s+Rejections\s+1/);
  await dana.examine("reports");

  const list = async (filter) => (await cluster.tally(`request list ${filter}`)).requests;
  const [{ request_id, details }] = await list("--amount 2500 --payee hosting --since 1h");
  assert.deepEqual([request_id, details.state], [ids.first, "final"]);
  assert.match(details.transaction, /^0x[0-9a-f]{64}$/, "the node's own id, not the client's");
  for (const reversed of ["--amount 5000..100", "--since 1h --until 2h"]) {
    assert.equal((await cluster.ask(`request list ${reversed}`)).reason, "PARAMETER_RANGE");
  }
  assert.equal((await list("--state rejected"))[0].details.reason, "地址不对");
  assert.equal((await list("--limit 1"))[0].details.payments[0].amount, "4500");
  for (const file of ["report.html", "report.csv"]) await cluster.tally(`report --since 1d --out ${file}`);
  assert(cluster.read("report.csv").includes(ids.first) && !cluster.read("report.csv").includes("globex"));
  ids.root = cluster.read("report.html").match(/--root (node-1:\d+:[0-9a-f]{64})/)[1];
}

async function rulesChangeByFormAndAsText() {
  await sits("alice", 1, "rules");
  await desk.unfold("Change a limit");
  await desk.write("New maximum", "800");
  await desk.press("Add to the draft");
  await desk.sees("1 of 1 change or fail");
  assert.match(await desk.text(), /a small payment\s+permit.*\s+deny.*VELOCITY_LIMIT/);
  await desk.press("Replay the last 30 days");
  await desk.sees(/requests, [1-9] come out otherwise .*: [1-9] stricter/);
  await desk.examine("rules");
  await desk.press("Discard");
  await desk.page.getByText("Draft of version").waitFor({ state: "detached" });
  await desk.unfold("All else, as text");
  await desk.page.getByLabel(/^File/).selectOption("console.toml");
  const text = desk.page.getByLabel(/^Text/);
  await text.fill(`pages_needed = 9\n${await text.inputValue()}`);
  await desk.press("Check");
  await desk.sees("console.toml:1:");
  await text.fill((await text.inputValue()).replace("= 9", "= 2"));
  await desk.press("Check");
  await desk.sees("It takes effect at once");
  await desk.press("Sign as admin");
  await desk.sees("You have signed");
  // The second admin is at a terminal.
  const file = await saved(desk, "Save as a file");
  await cluster.tally("policy fetch next --out 2.bundle");
  cluster.change("next/console.toml", (before) => `pages_needed = 2\n${before}`);
  cluster.change("next/bundle.toml", (before) => before.replace(/version = \d+/, "version = 3"));
  await cluster.tally("policy sign next --previous 2.bundle --key client/admins/bob.key --out", file);
  await cluster.tally("policy propose", file);
  await cluster.active(3);
}

async function anApprovalTakesTwoPages() {
  const id = await cluster.pay(3000, "large");
  await dana.open(at(1));
  await dana.press("Approve");
  const link = await dana.page.getByRole("link", { name: "Confirm at node-2" }).getAttribute("href");
  assert.deepEqual((await cluster.tally(`request show ${id}`)).said, []);
  // A first page that had the passkey sign something else is found out by the second.
  const handed = JSON.parse(Buffer.from(link.split("/").at(-1), "base64url"));
  const other = { ...handed, requests: [["acme", await cluster.pay(3100, "another")]] };
  await dana.open(at(2, `confirm/${Buffer.from(JSON.stringify(other)).toString("base64url")}`));
  await dana.logIn();
  await dana.sees("At the other page your passkey has signed something else");
  await dana.open(link);
  await dana.examine("confirm");
  await dana.press("Approve");
  await dana.sees("You have approved it");
  await cluster.tally(`approve ${id} --key client/people/bob.key --yes`);
  await cluster.becomes(id, "completed");
}

function raw(path, headers, method = "POST", body = "{}") {
  return new Promise((done, failed) => {
    const call = request(cluster.pages[0].replace("localhost", "127.0.0.1") + path, { method, headers }, (answer) =>
      done(answer.resume()),
    );
    call.on("error", failed).end(method === "POST" ? body : undefined);
  });
}

async function onlyItsOwnPageCalls() {
  await dana.page.context().clearCookies();
  await dana.open(at(1));
  const login = dana.page.waitForRequest("**/api/login");
  await dana.logIn();
  const [{ name, value, httpOnly, sameSite }] = await dana.page.context().cookies();
  assert.deepEqual([httpOnly, sameSite], [true, "Strict"]);
  const [origin, host] = [cluster.pages[0], new URL(cluster.pages[0]).host];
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
    [{ origin: cluster.pages[1] }, 403],
    [{ "sec-fetch-site": "same-site" }, 403],
    [{ "content-type": "text/plain" }, 403],
    [{ host: "rebound.example" }, 421],
  ]) {
    assert.equal((await raw("/api/waiting", { ...good, ...change })).statusCode, status, JSON.stringify(change));
  }
  assert.equal((await raw("/api/waiting", good, "GET")).statusCode, 403);
  assert.equal(
    (await raw("/api/login", good, "POST", (await login).postData())).statusCode,
    422,
    "a log-in is good once",
  );
  const { headers } = await raw("/", { host }, "GET");
  assert.match(
    headers["content-security-policy"],
    /script-src 'self';.*frame-ancestors 'none'; require-trusted-types-for/,
  );
  assert.equal(headers["cache-control"], "no-store");
  // Log-in only reads: its touch signs nothing else.
  assert.equal(
    (await dana.call("say", { payloads: ["AA"], touch: (await login).postDataJSON().touch })).reason,
    "PASSKEY",
  );
}

async function anOperatorVetoesAndFreezes() {
  await cluster.down();
  cluster.configure((text) => text.replace('delay_max = "1s"\n', "").replace(`[console]\n${TLS}`, "[console]\n"));
  await cluster.up();
  await sits("alice", 1, "rules");
  await desk.unfold("Add a payee");
  await desk.write("Address or IBAN", TWIN);
  await desk.write("Name", "New <b>vendor</b>");
  await desk.press("Add to the draft");
  await desk.sees("it waits 24 h for a veto");
  // Each admin signs at two pages now, and the file goes along.
  for (const [admin, node, said] of [
    [null, 1, "does not count yet"],
    ["alice", 2, "You have signed"],
    ["bob", 2, "does not count yet"],
    ["bob", 3, "is proposed"],
  ]) {
    if (admin) {
      const file = await saved(desk, "Save as a file");
      await sits(admin, node, "rules");
      await desk.unfold("Open a draft's file");
      await desk.page.getByLabel("A file that").setInputFiles(file);
    }
    await desk.press("Sign as admin");
    await desk.sees(said);
  }
  await sits("carol", 1, "nodes");
  await desk.sees("All is well");
  await desk.sees("the rules; admins sign them again");
  await desk.examine("nodes");
  await desk.press("Veto");
  await desk.sees("You have vetoed it");
  await desk.press("Freeze");
  await desk.sees("Frozen: hot, by node-1");
  assert.equal((await cluster.ask("sign hot --evm-tx examples/usdc-250.json")).reason, "FROZEN");
}

async function allOfItInChinese() {
  await sits("alice", 1, "rules");
  assert.doesNotMatch(await desk.text(), /Version 4/, "a draft that was proposed waits for no admin");
  await desk.open(at(1));
  await desk.press("中文");
  await desk.sees("待我批准");
  const screens = {
    waiting: "仍需批准",
    activity: "已支付",
    reports: "如何核验本报告",
    rules: "收款方在名单",
    nodes: "已冻结",
    enrol: "创建通行密钥",
    [`request/acme/${ids.first}`]: "dana 批准",
  };
  for (const [screen, text] of Object.entries(screens)) {
    await desk.open(at(1, screen));
    await desk.page.getByText(text).locator("visible=true").first().waitFor();
    if (process.env.TALLY_SCREENSHOTS || screen === "waiting") await desk.examine(`zh-${screen.split("/")[0]}`);
  }
}

async function theAuditNamesThemOffline() {
  await cluster.tally("audit export --out logs");
  await cluster.down();
  const verify = "audit verify logs --bundle policy.bundle --root";
  for (const { approvals } of (await cluster.tally(`${verify} ${ids.root}`)).logs) {
    const named = approvals
      .filter(({ request_id }) => request_id === ids.first)
      .map(({ person, key }) => `${person} ${key.split(":")[0]}`);
    assert.deepEqual(named, ["dana passkey", "erin passkey"]);
  }
  assert.equal((await cluster.ask(`${verify} ${ids.root.replace(/:\d+:/, ":5:")}`)).verified, false);
}

const PARTS = [
  start,
  personsEnrolAndAdminsSign,
  twoPersonsApproveAtTwoNodes,
  aListARejectionAndACancellation,
  eachSeesTheirOwn,
  activityAndReports,
  rulesChangeByFormAndAsText,
  anApprovalTakesTwoPages,
  onlyItsOwnPageCalls,
  anOperatorVetoesAndFreezes,
  allOfItInChinese,
  theAuditNamesThemOffline,
];

try {
  for (const part of PARTS) {
    console.log(`${Math.round(process.uptime())} s: ${part.name}`);
    await part();
    assert.deepEqual(
      [dana, erin, desk].flatMap((person) => person.faults),
      [],
    );
  }
} catch (error) {
  for (const person of [dana, erin, desk])
    console.log(`${person.page.url()}\n${(await person.text().catch(() => "")).slice(0, 1500)}\n`);
  console.log(readFileSync(join(cluster.dir, "node-1/tallyd.log"), "utf8").slice(-2000));
  throw error;
} finally {
  await browser.close();
  await cluster.down();
}
