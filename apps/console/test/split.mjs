// Usage: node split.mjs TALLY EMPTY_FOLDER. Admins split drafts, first in the console and then with the CLI.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { launch, User } from "./browser.mjs";
import { Cluster, VENDOR } from "./cluster.mjs";

const NEW_ADDRESS = `0x${"ab".repeat(20)}`;
// By default, nodes send the list to each other in two chunks. The list of the long run also exceeds gRPC's default
// message limit of 4 MiB. Five nodes that load it need both processors, so it cannot run beside other tests.
const DENIED_COUNT = Number(process.env.TALLY_DENY_LIST_ADDRESSES ?? 4_000);
const FORBID = `@id("blocked")
forbid (principal, action == Action::"sign", resource) when { context.tx.to in List::"blocked" };`;

const cluster = new Cluster(...process.argv.slice(2));
const browser = await launch();
const admin = await User.create(browser);

async function logInAs(name, node, tab = "change") {
  await admin.page.context().clearCookies();
  await admin.open(`${cluster.consoleUrls[node - 1]}/#rules/${tab}`);
  await admin.logIn(name);
}

/** The policy's test case pays the address that the first draft removes, so it fails under every draft here. */
async function signDespiteTheReview(button) {
  await admin.press(button);
  await admin.expectText("Nothing was signed");
  await admin.page.getByLabel("Sign although a test case fails").check();
  await admin.press(button);
}

async function replaceAddressInTheConsole() {
  await logInAs("alice", 1, "payees");
  await admin.press(new RegExp(`^Remove ${VENDOR}$`, "i"));
  await admin.expectText("This change takes effect immediately");
  await admin.expand("Add a payee");
  await admin.page.getByLabel(/^List/).selectOption("vendors");
  await admin.fillField("Address or IBAN", NEW_ADDRESS);
  await admin.fillField("Name", "Hosting vendor");
  await admin.press("Add to the draft");
  await admin.expectText("Hosting vendor: the payment address changes");
  await admin.press("Split into two bundles");
  await admin.expectText(`do not permit ${NEW_ADDRESS} (Hosting vendor) yet`);
  assert.equal(
    await admin.page.getByText("Hosting vendor: the payment address changes").count(),
    2,
    "one in each bundle",
  );
  await admin.checkAccessibility("split");
  await signDespiteTheReview("Sign both bundles");
  await admin.expectText("You signed the draft");
  const files = [];
  for (const version of [3, 2]) {
    const [file] = await Promise.all([admin.page.waitForEvent("download"), admin.press(`Save version ${version}`)]);
    files.push(await file.path());
  }
  // Another node's console opens the two files, in either order.
  await logInAs("bob", 2);
  await admin.expand("Open a draft from a file");
  await admin.page.getByLabel("Bundle file saved by").setInputFiles(files);
  await admin.expectText("Second bundle, version 3");
  await logInAs("bob", 1);
  await admin.expectText("Versions 2 and 3 need admin signatures. Signed by: alice");
  await admin.press("Open");
  await admin.expectText("Hosting vendor: the payment address changes");
  await signDespiteTheReview("Sign both bundles");
  await admin.expectText("Version 2 is active. Version 3 was proposed");
  await cluster.waitForVersion(2);
  // The active bundle no longer has the old address, but whoever may veto must still see it.
  const warning = admin.page.locator(".card", { hasText: "Version 3 becomes active" }).locator(".notice");
  assert.match(await warning.innerText(), new RegExp(`the payment address changes.*${VENDOR}.*${NEW_ADDRESS}`, "is"));
  await cluster.tally("policy fetch next");
  assert.doesNotMatch(cluster.read("next/lists/vendors.txt"), new RegExp(`${VENDOR}|${NEW_ADDRESS}`, "i"));
  const [, first, second] = (await cluster.tally("policy history")).bundles;
  assert.deepEqual([first.state, second.state, first.details.signed_by], ["active", "waiting", ["alice", "bob"]]);
  assert.equal(first.details.changes[0].words, `1 removed: ${VENDOR} (Hosting vendor)`);
}

async function addDenyListWithTheCli() {
  const lines = Array.from({ length: DENIED_COUNT }, (_, n) => `0x${(n + 1).toString(16).padStart(40, "0")}\n`);
  writeFileSync(join(cluster.dir, "next/lists/blocked.txt"), lines.join(""));
  cluster.editFile("next/policy.cedar", (text) => text + FORBID);
  cluster.editFile("next/lists/vendors.txt", (text) => `${text}${NEW_ADDRESS}\n`);
  cluster.editFile("next/bundle.toml", (text) => text.replace(/version = \d+/, "version = 4"));
  const sign = "policy sign next --previous next.bundle --split 4.bundle --out 5.bundle --ignore-review --key";
  assert.equal((await cluster.tally(sign, "client/admins/alice.key")).missing, 1);
  assert.equal((await cluster.tryTally("policy propose 4.bundle 5.bundle")).exit, 2);
  assert.equal((await cluster.tally(sign, "client/admins/bob.key")).missing, 0);
  const { state, second } = await cluster.tally("policy propose 4.bundle 5.bundle");
  assert.deepEqual([state, second.state], ["active", "waiting"]);
  await cluster.waitForVersion(4);
  await cluster.tally("policy fetch large");
  assert.equal(cluster.read("large/lists/blocked.txt").length, lines.join("").length);
  await logInAs("alice", 3, "payees");
  await admin.expectText(`blocked (${DENIED_COUNT.toLocaleString("en").replaceAll(",", "\u202f")})`);
  await admin.fillField("Name, address or account", lines.at(-1));
  await admin.press("Search");
  await admin.expectText(lines.at(-1).trim());
  await admin.page.getByRole("link", { name: "Make changes" }).click();
  await admin.expand("Change a limit");
  await admin.fillField("New maximum", "800");
  await admin.press("Add to the draft");
  await signDespiteTheReview("Sign as admin");
  await admin.expectText("You signed the draft");
  await cluster.tally("audit export --out logs");
  await cluster.tally("audit verify logs --bundle policy.bundle");
}

try {
  await cluster.init();
  cluster.configure((text) => text.replace('delay_max = "1s"\n', ""));
  await cluster.up();
  for (const step of [replaceAddressInTheConsole, addDenyListWithTheCli]) {
    console.log(`${Math.round(process.uptime())} s: ${step.name}`);
    await step();
  }
  assert.deepEqual(admin.errors, []);
} catch (error) {
  console.log((await admin.text().catch(() => "")).slice(0, 2500));
  throw error;
} finally {
  await browser.close();
  await cluster.down();
}
