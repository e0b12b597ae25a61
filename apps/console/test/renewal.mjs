// Usage: node renewal.mjs TALLY EMPTY_FOLDER. Two admins renew the policy in the console, now and from a later date.

import assert from "node:assert/strict";
import { launch, User } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const cluster = new Cluster(...process.argv.slice(2));
const browser = await launch();
const admin = await User.create(browser);

async function logInAs(name) {
  await admin.page.context().clearCookies();
  await admin.open(`${cluster.consoleUrls[0]}/#rules`);
  await admin.logIn(name);
}

try {
  await cluster.init();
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
} catch (error) {
  console.log((await admin.text().catch(() => "")).slice(0, 2500));
  throw error;
} finally {
  await browser.close();
  await cluster.down();
}
