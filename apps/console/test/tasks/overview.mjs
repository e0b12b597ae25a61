// The overview: its figures, its chart, and what it shows when a part is missing. It runs before tasks that pay.

import assert from "node:assert/strict";

const plain = (text) => text.replaceAll("\u202f", "").replace(/\s+/g, " ").trim();
const textOf = async (locator) => plain(await locator.innerText());
const card = (user, name) =>
  user.page.locator("section", { has: user.page.getByRole("heading", { name, exact: true }) });
const stat = (user, label) => user.page.locator(".stat", { hasText: label });
const pressed = (user, name) => user.page.getByRole("button", { name, pressed: true });

/** Waits until a part of the screen shows the text. */
const shows = (part, text) => part.filter({ hasText: text }).waitFor();

async function figures(world) {
  const dana = await world.open("dana", "overview");
  assert.match(await textOf(stat(dana, "Needs your approval")), / 2 requests The first expires in \d hours$/);
  assert.match(await textOf(stat(dana, "Outflow this week")), / 4000\.25 USDC \w+ \d[^·]*–[^·]*\d · plus 3 assets$/);
  await shows(stat(dana, "Key backups"), "All backed up");
  assert.match(await textOf(stat(dana, "Key backups")), / 5 of 5 keys backed up$/);
  assert.match(await textOf(card(dana, "Needs your action")), /3200 USDC to Hosting vendor/);
  assert.match(await textOf(card(dana, "Expiry dates")), /Policy bundle, version 1 .* UTC in \d+ days No certificate/);

  const outflow = await textOf(card(dana, "Outflow"));
  for (const total of [/Ethereum 3100\.25/, /Base 900/, /0\.85 ETH Ethereum/, /4430\.40 EUR Bank/])
    assert.match(outflow, total);
  assert.match(outflow, /4 payments Confirmed 2500 Signed, not confirmed 1500\.25/);
  const limits = await textOf(card(dana, "Limit use"));
  assert.match(limits, /^Limit use Policy hot-eth-day Key hot 85% 0\.85 of 1 ETH per 24 h/);
  assert.match(limits, /card-eur-day Token domain cards · one card 40% 40 of 100 EUR per 24 h/);
  assert.doesNotMatch(JSON.stringify(await dana.call("limit_use")), /globex|tok_/);

  await dana.page.getByRole("link", { name: /^Review: 3.200 USDC/ }).click();
  await dana.page.waitForURL(`**/#request/acme/${world.ids.pending}`);
  await world.open("dana", "overview");
  await dana.press(/^0\.85 ETH/);
  await dana.page.getByRole("link", { name: "ETH payments in Activity" }).click();
  await dana.page.locator(`a[href$="${world.ids.eth}"]`).first().waitFor();
  assert.equal(await dana.page.locator(`a[href$="${world.ids.paid}"]`).count(), 0);

  const gina = await world.open("gina", "overview");
  assert.match(await textOf(stat(gina, "Outflow this week")), / 642\.31 USDC \w+ \d[^·]*–[^·]*\d$/);
  const { buckets, in_use } = await gina.call("limit_use");
  assert.deepEqual([buckets.map(({ limit, used }) => [limit, used]), in_use], [[["globex-usdc-day", "642310000"]], 1]);
  const ada = await world.open("ada", "overview");
  await ada.expectText("You have no view of a key’s payments.");
  assert.deepEqual((await ada.call("limit_use")).buckets, []);
  const nora = await world.open("nora", "overview");
  assert.deepEqual(await nora.page.locator(".stat strong").allInnerTexts(), ["Nothing"]);
  assert.doesNotMatch(await nora.text(), /could not be loaded|node-/);
}

/** A cluster that has just started has one day of payments, so the browser gets a longer history from this test. */
function history(route) {
  const days = route.request().postDataJSON().boundaries.slice(0, -1);
  const bucket = (back, confirmed, unconfirmed) => ({
    start: days.at(-1 - back),
    confirmed,
    unconfirmed,
    count: 2,
    funding: "0",
  });
  const older = days.length > 20 ? [bucket(20, "7", "0")] : [];
  const series = [
    { chain: "eip155:1", asset: "ETH", buckets: [...older, bucket(1, "0.1", "0.2"), bucket(0, "0", "9")] },
    { chain: "eip155:8453", asset: "ETH", buckets: [bucket(0, "0.000000000000000001", "0")] },
    { chain: "", asset: "EUR", buckets: [bucket(3, "0", "12.5")] },
  ];
  const downtimes = [{ since: days.at(-21) ?? 0, until: days.at(-20) ?? 1 }];
  const coverage = { node: "node-1", witness: false, downtimes, missing_until: null, retained_from: null };
  return route.fulfill({ json: { has_view: true, behind: 0, outflow: { series, incomplete_before: null }, coverage } });
}

async function chart(world, user) {
  await user.page.route("**/api/outflow", history);
  await world.open("victor", "overview");
  assert.match(await textOf(stat(user, "Outflow this week")), / 9\.300000000000000001 ETH .* plus EUR$/);
  assert.doesNotMatch(await textOf(card(user, "Outflow")), /was stopped/);
  await user.press("30 days");
  await shows(card(user, "Outflow"), /node-1 was stopped.*tally report/);
  await pressed(user, /^16\.300000000000000001 ETH/).waitFor();
  const readout = user.page.locator(".readout");
  await user.page.getByRole("application", { name: /daily outflow of ETH/ }).focus();
  assert.match(await textOf(readout), /^9\.000000000000000001 ETH .* 4 payments/);
  await user.page.keyboard.press("ArrowLeft");
  assert.match(await textOf(readout), /^0\.3 ETH .* 2 payments Confirmed 0\.1 Signed, not confirmed 0\.2$/);
  await user.page.locator(".plot g").nth(9).hover();
  assert.match(await textOf(readout), /^7 ETH /);
  await user.expand("Show as a table");
  assert.equal(await card(user, "Outflow").locator("tbody tr").count(), 3);
  await user.checkAccessibility("overview-history");
  await user.press(/^12\.50 EUR/);
  await user.page.mouse.move(0, 0);
}

async function missingParts(world, user) {
  // A background refresh shows the failure, and keeps the chosen asset and period.
  for (const name of ["nodes", "overview"]) await user.page.route(`**/api/${name}`, (route) => route.abort());
  await shows(stat(user, "Health"), "Unknown");
  await shows(stat(user, "Key backups"), "Unknown");
  assert.doesNotMatch(await user.text(), /Healthy|backed up/);
  assert.match(await textOf(card(user, "Limit use")), /hot-eth-day/);
  for (const name of ["30 days", /^12\.50 EUR/]) assert.equal(await pressed(user, name).count(), 1);

  await user.page.unrouteAll();
  const lagging = { has_view: true, behind: 52_000, outflow: null };
  await user.page.route("**/api/outflow", (route) => route.fulfill({ json: lagging }));
  await world.open("victor", "overview");
  assert.match(await textOf(card(user, "Outflow")), /has 52000 log entries left to read/);
  assert.match(await textOf(stat(user, "Outflow this week")), /Counting…/);
  await shows(stat(user, "Health"), "3 of 3 nodes are ready");
}

async function freeze(world) {
  await world.cluster.tally("freeze --key spare");
  const oscar = await world.open("oscar", "overview");
  assert.match(await textOf(card(oscar, "Needs your action")), /The key spare is frozen/);
  assert.match(await textOf(stat(oscar, "Health")), /Needs attention/);
  await world.cluster.tally("unfreeze --key spare");
}

export default async function (world) {
  await figures(world);
  const victor = await world.user("victor");
  await chart(world, victor);
  await missingParts(world, victor);
  await freeze(world);
}
