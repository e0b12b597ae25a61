// An operator checks the node's machine, freezes keys and unfreezes them.

import assert from "node:assert/strict";
import { until } from "../cluster.mjs";
import { MARKUP } from "../world.mjs";
import { SINK_PATH } from "../world-policy.mjs";

const RECONCILER_NOTE = "reconcile: unknown-spend; finding 1a2b3c";

const frozenKeys = async (user) => (await user.call("nodes")).freezes.map(({ key }) => key);

const cardText = (user, title) =>
  user.page.locator("section", { has: user.page.getByRole("heading", { name: title }) }).innerText();

async function freeze(user, key, note = "", outcome = "The freeze is in effect") {
  await user.press("Freeze…");
  await user.fillField("Find a key by name", key.toUpperCase());
  // The search's result replaces the list of all keys, which could swallow a click.
  await user.page.locator(".key-choices button:only-of-type", { hasText: key }).waitFor();
  await user.press(new RegExp(`^${key}`));
  await user.expectText(`Every node will refuse every use of ${key}`);
  await user.fillField("Note (optional)", note);
  await user.press(`Freeze key ${key}`);
  await user.expectText(outcome);
}

/** The nodes of this cluster stay up, so the test changes the node's report on its way to the page. */
async function incompleteFreezeGivesNoAllClear(world) {
  const oscar = await world.open("oscar", "nodes");
  const reports = [];
  const changeReport = async (route) => {
    const headers = { ...(await route.request().allHeaders()), "sec-fetch-site": "same-origin" };
    reports.push(await (await route.fetch({ headers })).json());
    const unstopped = { names: ["spare"], has_hidden: true, complete: false };
    await route.fulfill({ json: { not_told: ["node-2"], unstopped } });
  };
  await oscar.page.route("**/api/stop", changeReport, { times: 1 });
  await freeze(oscar, "spare", "", /not yet stopped spare, keys that you may not see.*not known.*node-2/);
  assert.deepEqual(reports, [{ not_told: [], unstopped: { names: [], has_hidden: false, complete: true } }]);
  await oscar.press("Close");
  await world.cluster.tally("unfreeze --key spare");
}

async function machineIsShownWithoutSecrets(world) {
  const victor = await world.open("victor", "nodes");
  const backups = async () => (await victor.call("operations")).backups;
  await until("node-1 has written its backups", async () => (await backups()).missing === 0);
  const { total, not_exportable } = await backups();
  await world.open("victor", "nodes");
  assert.match(await cardText(victor, "Nodes"), /node-1.*this node.*node-2.*Healthy.*node-3.*Healthy/s);
  assert.match(await cardText(victor, "Hardware security modules"), /Primary Working.*Closed/s);
  assert.match(await cardText(victor, "Replicas"), /No replicas/);
  assert.match(await cardText(victor, "Backups"), new RegExp(`Backed up\\s+${total - not_exportable} of ${total}\\b`));
  assert.match(await cardText(victor, "Audit log archive"), /No faults.*365 days/s);
  assert.match(await cardText(victor, "Event sinks"), /Sink 1\s+Webhook/);
  const response = JSON.stringify(await victor.call("operations"));
  for (const hidden of [SINK_PATH, "ledger", "127.0.0.1", "softhsm", world.cluster.dir, "globex"])
    assert(!response.includes(hidden), `${hidden} is in ${response}`);
  await victor.press("Who can freeze?");
  await victor.press(/^spare/);
  await victor.expectText("oscar, on behalf of payouts-1");
}

async function otherTenantSeesNothing(world) {
  const gina = await world.open("gina", "nodes");
  const status = await gina.call("operations");
  assert.deepEqual([status.unfreezes, status.sinks], [[], []]);
  assert.doesNotMatch(JSON.stringify(status), /guarded|acme|payouts-1|oscar/);
  assert.deepEqual(await gina.call("freezable", { text: "guarded" }), { status: 200, keys: [], count: 0 });
  assert.equal((await gina.call("freezers", { key: "guarded" })).reason, "KEY_NOT_FOUND");
}

async function userWhoMayOnlyFreeze(world) {
  const fred = await world.open("fred", "nodes");
  await freeze(fred, "spare", MARKUP);
  const card = await cardText(fred, "spare");
  for (const expected of [
    "fred, on behalf of reconciler",
    MARKUP,
    "You cannot unfreeze",
    "oscar, on behalf of payouts-1",
  ])
    assert(card.includes(expected), `expected ${expected} in ${card}`);
  assert.equal(await fred.page.getByRole("button", { name: "Unfreeze…" }).count(), 0);
  await fred.press("Freeze…");
  await fred.press("Whole cluster");
  await fred.expectText("You cannot freeze this");
}

async function unfreezeLiftsOnlyWhatWasShown(world) {
  const oscar = await world.open("oscar", "nodes");
  await oscar.press("Unfreeze…");
  // Only the node that imposes a freeze has its note, so this profile has no other endpoint.
  const profile = world.cluster.read("reconciler/profile.toml").replace(/(endpoints = \["[^"]*").*/, "$1]");
  world.cluster.write("reconciler/node-1.toml", profile);
  await world.cluster.tally("freeze --key spare --profile reconciler/node-1.toml --note", RECONCILER_NOTE);
  await oscar.press("Unfreeze key spare");
  await oscar.expectText("The freezes that you confirmed were lifted");
  assert.deepEqual(await frozenKeys(oscar), ["spare"]);
  await oscar.expectText("Reconciliation froze this key");
  await oscar.expectText(RECONCILER_NOTE);

  await oscar.press("Unfreeze…");
  await oscar.checkAccessibility("unfreeze");
  const precaution = oscar.page.getByLabel("The finding has been investigated");
  assert(await precaution.evaluate((box) => !box.form.checkValidity()), "the box must be ticked first");
  await precaution.check();
  await oscar.press("Unfreeze key spare");
  await oscar.expectText("Nothing is frozen");
}

async function unfreezeWithApproval(world) {
  const oscar = await world.open("oscar", "nodes");
  await freeze(oscar, "guarded");
  await oscar.press("Unfreeze…");
  await oscar.expectText("This needs approval by 1 of treasury");
  await oscar.press("Unfreeze key guarded");
  await oscar.expectText("An unfreeze still needs approval by 1 of treasury");
  await otherTenantSeesNothing(world);

  const [{ order }] = (await oscar.call("operations")).unfreezes;
  const dana = await world.open("dana", "waiting");
  assert(JSON.stringify(await dana.call("waiting")).includes(order.id), "the approver must see the request");
  await world.open("dana", `request/acme/${order.id}`);
  await dana.press("Approve");
  await until(
    "the unfreeze is approved",
    async () => (await oscar.call("operations")).unfreezes[0].state === "approved",
  );
  assert.deepEqual(await frozenKeys(oscar), ["guarded"]);

  await world.open("oscar", "nodes");
  await oscar.press("Complete the unfreeze…");
  await oscar.press("Unfreeze key guarded");
  await oscar.expectText("The freezes that you confirmed were lifted");
  assert.deepEqual(await frozenKeys(oscar), []);
}

export default async function (world) {
  await machineIsShownWithoutSecrets(world);
  await userWhoMayOnlyFreeze(world);
  await unfreezeLiftsOnlyWhatWasShown(world);
  await unfreezeWithApproval(world);
  await incompleteFreezeGivesNoAllClear(world);
  await world.cluster.tally("audit export --out operations-logs");
  await world.cluster.tally("audit verify operations-logs --bundle policy.bundle");
}
