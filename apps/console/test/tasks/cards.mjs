// An operator checks a token domain's cards, keys, routes and forwards, and never receives a card number or a token.

import assert from "node:assert/strict";
import { CARD_NUMBERS } from "../world.mjs";

const FIRST_PAGE = { search: "", offset: 0 };

const cardOf = (user, name) =>
  user.page.locator("section", { has: user.page.getByRole("heading", { name: new RegExp(`^${name}\\b`) }) });

async function showsTheDomain(world) {
  const { cluster } = world;
  const number = "4012888888881881";
  const { token } = await cluster.pipeToTally(number, "token create --domain cards --expiry 2040-12");
  const id = crypto.randomUUID().replaceAll("-", "");
  // The processor closes the connection without an answer when it receives this amount.
  const charge = `token forward ${token} --domain cards --route charge --currency EUR --amount 13 --request-id ${id}`;
  assert.match(JSON.stringify(await cluster.tryTally(charge)), /FORWARD_IN_DOUBT/);
  await cluster.tally("domain rotate cards --key data --wait");

  const dana = await world.open("dana", "cards");
  const text = await cardOf(dana, "cards").innerText();
  assert.match(text, /Forwards in doubt: 1\..*docs\/runbooks\/forward-in-doubt\.md/s);
  assert.match(text, new RegExp(`Cards stored\\s+${CARD_NUMBERS.length + 1}\\s.*Home node\\s+node-1`, "s"));
  assert.match(text, /Data key.*?Version 2.*?Finished.*Index key.*?Version 1.*?Never rotated/s);
  assert.match(
    text,
    /charge\s+acquirer.*1 × Answered, HTTP 200\s+1 × In doubt.*Latest forwards.*13(\.00)? EUR.*40(\.00)? EUR/s,
  );
  assert.equal(await dana.page.locator(`a[href="#request/acme/${id}"]`).count(), 2);
  await dana.checkAccessibility("cards-in-doubt");

  // oscar operates a client of the tenant, and may not read the policy, which has the processor's host.
  const oscar = await world.open("oscar", "cards");
  await oscar.expectText("Forwards in doubt");
  const responses = JSON.stringify([await oscar.call("cards", FIRST_PAGE), await oscar.call("forwards", FIRST_PAGE)]);
  for (const secret of [...CARD_NUMBERS, number, token, "127.0.0.1", "globex"])
    assert(!responses.includes(secret), secret);
}

async function hidesOtherTenants(world) {
  const gina = await world.open("gina", "cards");
  await gina.expectText("No routes");
  assert.deepEqual(
    (await gina.call("cards", FIRST_PAGE)).domains.map(({ name }) => name),
    ["globex-vault"],
  );
  assert.deepEqual((await gina.call("forwards", { search: "cards", offset: 0 })).routes, []);
}

async function pagesAndLinksToTheHomeNode(world) {
  for (const number of [1, 2, 3, 4]) await world.cluster.tally(`domain create store-${number} --home node-2`);
  await world.cluster.tally("domain create store-5 --home node-1 --mode one-way");
  const dana = await world.open("dana", "cards");
  await dana.expectText("1–5 of 6");
  const link = cardOf(dana, "store-1").getByRole("link", { name: "Open the console of node-2" });
  assert.equal(await link.getAttribute("href"), `${world.cluster.consoleUrls[1]}/#cards`);
  await dana.press("Next");
  await dana.expectText("6–6 of 6");
  assert.match(await cardOf(dana, "store-5").innerText(), /Not counted.*One-way/s);
  await dana.fillField("Search by token domain or tenant", "absent");
  await dana.expectText("No token domain matches");
}

export default async function (world) {
  await showsTheDomain(world);
  await hidesOtherTenants(world);
  await pagesAndLinksToTheHomeNode(world);
}
