// Usage: node renewal.mjs TALLY EMPTY_FOLDER. Two admins renew the policy in the console, now and from a later date.
// Then they sign and renew a bundle that switches the ECDSA engine, and whose limits inherit their unit.

import assert from "node:assert/strict";
import { join } from "node:path";
import { launch, User } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const NATIVE_ENGINE = 'ecdsa_engine = "native"\n';
const FINER_USDC = `
[[asset]]
symbol = "BNB"
chain = "eip155:56"
decimals = 18

[[asset]]
symbol = "USDC"
chain = "eip155:56"
contract = "0x8ac76a51cc950d9822d68b83fe1ad97b32cd580d"
decimals = 18
`;

const cluster = new Cluster(...process.argv.slice(2));
const browser = await launch();
const admin = await User.create(browser);

async function logInAs(name) {
  await admin.page.context().clearCookies();
  await admin.open(`${cluster.consoleUrls[0]}/#rules/change`);
  await admin.logIn(name);
}

try {
  await cluster.init(() => cluster.editFile("policy/bundle.toml", (text) => text.replace(NATIVE_ENGINE, "")));
  await cluster.up();
  await logInAs("alice");
  await admin.press("Renew");
  await admin.expectText("Version 2 needs admin signatures");
  await logInAs("bob");
  await admin.press("Renew");
  await admin.expectText("Version 2 is active");

  const date = new Date(Date.now() + 20 * 86_400_000).toISOString().slice(0, 10);
  await admin.page.getByLabel("Start date").fill(date);
  await admin.press("Renew");
  await admin.expectText("Version 3 needs admin signatures");
  await logInAs("alice");
  await admin.press("Open");
  await admin.expectText("This bundle takes effect on");
  await admin.press("Sign as admin");
  await admin.expectText("Version 3 becomes active on");
  const { state, due_ms } = (await cluster.tally("policy history")).bundles[2];
  assert.deepEqual([state, due_ms, admin.errors], ["scheduled", Date.parse(date), []]);

  await cluster.tally("policy fetch next");
  cluster.append("next/bundle.toml", NATIVE_ENGINE);
  cluster.append("next/assets.toml", FINER_USDC);
  await cluster.tally("policy sign next --previous next.bundle --key client/admins/alice.key --out 4.bundle");
  await logInAs("bob");
  await admin.expand("Open a draft from a file");
  await admin.page.getByLabel("Bundle file saved by").setInputFiles(join(cluster.dir, "4.bundle"));
  await admin.expectText("This switches threshold ECDSA to the native engine. It cannot be undone.");
  await admin.press("Sign as admin");
  await cluster.waitForVersion(4);
  await logInAs("alice");
  await admin.press("Renew");
  await admin.expectText("Version 5 needs admin signatures");
} catch (error) {
  console.log((await admin.text().catch(() => "")).slice(0, 2500));
  throw error;
} finally {
  await browser.close();
  await cluster.down();
}
