// tour.mjs READY PID: pays at the example shop, given the output and the process ID of `tally --json dev shop`.
// Saves screenshots in TALLY_SCREENSHOTS, if that is set.

import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import { request as requestOverTls } from "node:https";
import { delimiter, join } from "node:path";
import { text } from "node:stream/consumers";
import { chromium } from "playwright-core";
import {
  answer,
  assertCharges,
  CARDS,
  CHARGES,
  Customer,
  charges,
  control,
  DIR,
  FAILED,
  FIELDS,
  location,
  PAID,
  SETTINGS,
  SHOP,
  startShop,
  UNKNOWN,
  WAITING,
} from "./customer.mjs";

const PID = process.argv[3];

function launch() {
  const folders = process.env.PATH.split(delimiter);
  const candidates = ["chromium", "chromium-browser"].flatMap((name) => folders.map((dir) => join(dir, name)));
  const executablePath = process.env.TALLY_CHROMIUM ?? candidates.find(existsSync);
  assert(executablePath, "chromium is missing; install it with `make setup` (apt-get install chromium)");
  const args = ["--disable-background-networking", "--disable-quic"];
  // Chromium's sandbox does not start as root.
  return chromium.launch({ executablePath, args, timeout: 180_000, chromiumSandbox: process.getuid() !== 0 });
}

const button = (page, name) => page.getByRole("button", { name, exact: true });
const pathOf = (page) => new URL(page.url()).pathname;

async function checkLayout(page, name) {
  for (const width of [360, 1200]) {
    await page.setViewportSize({ width, height: 900 });
    assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is too wide`);
    const folder = process.env.TALLY_SCREENSHOTS;
    if (folder) await page.screenshot({ path: join(folder, `shop-${name}-${width}.png`) });
  }
}

async function buyTea(page, processor) {
  await page.goto(SHOP);
  await page.getByLabel("Payment processor").selectOption(processor);
  await button(page, "Buy Tea").click();
  await page.waitForURL(/orders\/\w+/);
  return pathOf(page);
}

async function typeCard(page, number, expiry) {
  for (const [id, value] of Object.entries({ number, expiry, cvv: "737", holder: "Zoë" })) {
    await page.frameLocator("iframe").locator(`#${id}`).fill(value);
  }
}

async function inBrowser(page, processor) {
  const frame = page.frameLocator("iframe");
  const pay = button(page, "Pay 4.50 EUR");
  const order = await buyTea(page, processor);
  await typeCard(page, CARDS.challenged, "04/89");
  await pay.click();
  await page.locator("[name=email]:invalid:focus").fill(FIELDS.email);
  await page.route(`${SETTINGS.form}/cards`, (route) => route.abort(), { times: 1 });
  await pay.click();
  await page.getByRole("alert").getByText("The card form has a problem (unavailable)").waitFor();
  await checkLayout(page, "checkout");
  await pay.dblclick();
  await button(page, "Fail").click();
  await page.getByText(FAILED).waitFor();
  await assertCharges(order, "declined");

  assert.equal(await page.getByRole("link", { name: "ending in 5454" }).count(), 0);

  // The second try has another date. The customer leaves its challenge, and resumes it.
  await typeCard(page, CARDS.challenged, "04/90");
  await pay.click();
  await button(page, "Pass").waitFor();
  await page.goto(SHOP + order);
  await page.getByRole("link", { name: "Go to your bank" }).click();
  await button(page, "Pass").click();
  await page.getByText(PAID).waitFor();
  await assertCharges(order, "declined", "paid");
  await checkLayout(page, "paid");

  await button(page, "Charge again").click();
  await page.waitForURL(({ pathname }) => pathname !== order);
  await page.getByText(PAID).waitFor();
  await assertRepeats(pathOf(page), order);

  // A mistyped date is declined, and the saved card still pays.
  const next = await buyTea(page, processor);
  await page.getByLabel("E-mail").fill(FIELDS.email);
  await typeCard(page, CARDS.challenged, "04/53");
  await pay.click();
  await page.getByText(FAILED).waitFor();
  await page.getByRole("link", { name: "Mastercard ending in 5454, expires 04/2090" }).click();
  await page.waitForURL(/card=/);
  await frame.locator("#cvv").fill("737");
  assert(await frame.locator("#number").isHidden());
  await checkLayout(page, "saved");
  await pay.click();
  await button(page, "Pass").click();
  await page.getByText(PAID).waitFor();
  assert.deepEqual(
    (await charges(next)).map(({ expiry }) => expiry),
    ["2053-04", "2090-04"],
  );

  await page.goto(SHOP);
  await checkLayout(page, "home");
  await button(page, "Remove").click();
  await page.getByText("No saved cards.").waitFor();
}

async function redirectByPost(page) {
  const order = await buyTea(page, "adyen");
  await page.getByLabel("E-mail").fill(FIELDS.email);
  await typeCard(page, CARDS.challengedByPost, "04/90");
  await button(page, "Pay 4.50 EUR").click();
  await button(page, "Go to your bank").click();
  await button(page, "Pass").click();
  await page.getByText(PAID).waitFor();
  await assertCharges(order, "paid");
}

async function assertRepeats(order, first) {
  await assertCharges(order, "paid");
  const [repeat] = await charges(order);
  const original = (await charges(first)).at(-1);
  assert.equal(repeat.holder_present, false);
  assert.equal(repeat.transaction_id, original.transaction_id);
  assert.equal(original.transaction_link_id.length, 22);
  // Stripe has no parameter for it.
  if (repeat.processor === "adyen") assert.equal(repeat.transaction_link_id, original.transaction_link_id);
}

async function returns(ada) {
  const first = await ada.order();
  const second = await ada.order();
  const token = await ada.store(first, CARDS.challenged);
  const failure = await answer(location(await ada.pay(first, token)), "fail");
  await ada.send(`${failure}&redirect_status=succeeded&resultCode=Authorised`);
  assert.match(await ada.read(first), FAILED);
  const challenge = location(await ada.checkOut(first, CARDS.challenged, { attempt: 1 }));
  const otherSuccess = await answer(location(await ada.checkOut(second, CARDS.challenged)), "pass");
  const [failed, open] = await charges(first);
  const early = failure.replace(failed.id, open.id);
  for (const path of [failure, early, failure.replace(failed.id, "forged"), "/return", otherSuccess, otherSuccess]) {
    await ada.send(path);
    assert.match(await ada.read(first), WAITING, path);
  }
  assert.match(await ada.read(second), PAID);
  assert.equal(location(await ada.pay(first, token, 1)), challenge);
  // A bank's app may open the return address in another browser.
  assert.equal(location(await new Customer().send(await answer(challenge, "pass"))), first);
  await ada.send(failure);
  assert.match(await ada.read(first), PAID);
  await assertCharges(first, "declined", "paid");
  await assertCharges(second, "paid");
}

async function doubleClicksAndOtherCustomers(ada) {
  const twice = (click) => Promise.all([click(), click()]);
  const order = await ada.order();
  const declined = await ada.store(order, CARDS.declined);
  const token = await ada.store(order, CARDS.approved);
  const bob = new Customer(ada.processor);
  const bobs = await bob.order();
  assert.equal((await ada.send(order, { ...FIELDS, token, attempt: 0 }, "http://example.org")).status, 403);
  assert.equal((await bob.pay(order, token)).status, 404);
  assert.equal((await bob.send(`/cards/${token}/remove`, {})).status, 404);
  await bob.send(bobs, { ...FIELDS, token, attempt: 0, email: '"><b>' });
  assert.match(await bob.read(bobs), /not charged.*value="&quot;&gt;&lt;b&gt;"/s);
  await assertCharges(bobs);

  await twice(() => ada.pay(order, declined));
  assert.match(await ada.read(order), FAILED);
  await twice(() => ada.pay(order, token, 1));
  await assertCharges(order, "declined", "paid");
  const [repeat, same] = (await twice(() => ada.send(`${order}/repeat`, {}))).map(location);
  assert.equal(repeat, same);
  await assertRepeats(repeat, order);
  await ada.send(`/cards/${token}/remove`, {});
  await assertCharges(location(await ada.send(`${repeat}/repeat`, {})));
}

async function doubts(ada) {
  for (const number of [CARDS.unreadable, CARDS.serverError]) {
    const order = await ada.order();
    const token = await ada.store(order, number);
    for (const attempt of [0, 0, 1]) {
      await ada.pay(order, token, attempt);
      assert.match(await ada.read(order), UNKNOWN);
    }
    await assertCharges(order, "paid");
  }
}

/** The code 127 occurs in the challenge's address, so the node withholds that. Only Stripe can be asked for it. */
async function withheldChallenge(ada) {
  const order = await ada.order();
  await ada.checkOut(order, CARDS.challenged, { cvv: "127" });
  await ada.send(order, {});
  assert.match(await ada.read(order), ada.processor === "stripe" ? WAITING : FAILED);
  await assertCharges(order, "challenged");
}

async function wrongCode(ada) {
  const order = await ada.order();
  const token = await ada.store(order, CARDS.approved, "999");
  for (const attempt of [0, 1]) await ada.pay(order, token, attempt);
  assert.match(await ada.read(order), FAILED);
  await assertCharges(order, "declined");
  assert.match(await ada.read("/"), /No saved cards.*without a successful payment.*ending in 4444/s);
  await ada.send(`/cards/${token}/remove`, {});
  assert.doesNotMatch(await ada.read("/"), /ending in/);
}

async function processorDown(ada) {
  const children = readFileSync(`/proc/${PID}/task/${PID}/children`, "utf8").trim().split(" ");
  const processor = Number(children.find((pid) => readFileSync(`/proc/${pid}/cmdline`).includes("test_processor.py")));
  const order = await ada.order();
  const token = await ada.store(order, CARDS.approved);
  process.kill(processor, "SIGSTOP");
  await ada.pay(order, token).finally(() => process.kill(processor, "SIGCONT"));
  assert.match(await ada.read(order), FAILED);
  await ada.pay(order, token, 1);
  await assertCharges(order, "paid");
}

async function callProcessor(method, path, headers, body) {
  const ca = readFileSync(join(DIR, SETTINGS.stripe.ca));
  const [response] = await once(
    requestOverTls(SETTINGS.stripe.url + path, { method, headers, ca }).end(body),
    "response",
  );
  return new Response(await text(response), { status: response.statusCode });
}

/** Runs a second copy of the shop behind a proxy that can change the answers of the agent and the processors. */
async function crashesAndWrongAnswers() {
  let change = (body) => body;
  const proxy = createServer(async (request, response) => {
    const { method, url } = request;
    const { host: _, ...headers } = request.headers;
    const body = await text(request);
    const reply = await (url.includes("payment")
      ? callProcessor(method, url, headers, body)
      : fetch(SETTINGS.agent.url + url, { method, headers, body }));
    response.writeHead(reply.status).end(await change(await reply.text(), url));
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  const settings = { ...structuredClone(SETTINGS), port: 0, database: "second.db" };
  for (const name of ["agent", "stripe", "adyen"]) settings[name].url = `http://127.0.0.1:${proxy.address().port}`;

  const ada = new Customer("adyen");
  let shop;
  const start = async () => {
    shop = await startShop(settings);
    ada.shop = shop.url;
  };
  try {
    await start();
    const order = await ada.order();
    const token = await ada.store(order, CARDS.approved);
    const crashAfter = (call) => async (body, url) => {
      if (url.endsWith(call)) await shop.kill();
      return body;
    };
    change = crashAfter("/forward");
    await assert.rejects(ada.pay(order, token));
    change = (body) => body;
    await start();
    assert.match(await ada.read(order), UNKNOWN);
    await ada.pay(order, token);
    assert.match(await ada.read(order), PAID);
    await assertCharges(order, "paid");

    for (const processor of ["stripe", "adyen"]) {
      ada.processor = processor;
      const order = await ada.order();
      const success = await answer(location(await ada.pay(order, await ada.store(order, CARDS.challenged))), "pass");
      for (const [right, wrong] of [
        [": 450", ": 45"],
        [/"eur"/i, '"usd"'],
        ['-0"', '-7"'],
      ]) {
        change = (body) => body.replace(right, wrong);
        await ada.send(success);
        assert.match(await ada.read(order), WAITING, wrong);
      }
      change = (body) => body;
      await ada.send(success);
      assert.match(await ada.read(order), PAID);
    }

    // The shop crashes between a payment and the card's update, and the customer does not return to the order.
    const renewal = await ada.order();
    await ada.store(renewal, CARDS.approved);
    change = (body, url) => {
      if (url.endsWith("/forward")) change = crashAfter("/list");
      return body;
    };
    await assert.rejects(ada.send(renewal, { ...FIELDS, token, attempt: 0, expiry: "2091-05" }));
    await assertCharges(renewal, "paid");
    change = (body) => body;
    settings.give_up_seconds = 1;
    await start();
    await ada.sees("/", /4444, expires 05\/2091/);
  } finally {
    await shop.kill();
  }
}

async function processorChecksRequests() {
  const key = readFileSync(join(DIR, SETTINGS.stripe.secret_file), "utf8").trim();
  const stripe = { authorization: `Bearer ${key}` };
  const adyen = { "x-api-key": key };
  const status = async (path, headers) => (await callProcessor("POST", path, headers, "{}")).status;
  assert.equal(await status("/v1/payment_intents", adyen), 401);
  assert.equal(await status("/v1/payment_intents", stripe), 400);
  assert.equal(await status("/v72/payments", stripe), 401);
  assert.equal(await status("/v72/payments", adyen), 422);
}

// answers.mjs tests the webhooks. Here they would hide what the shop does without them.
await control({ webhooks: "held" });
const browser = await launch();
try {
  const page = await browser.newPage({ locale: "en-GB" });
  page.setDefaultTimeout(120_000);
  const errors = [];
  page.on("pageerror", (error) => errors.push(error));
  page.on("console", (line) => /Content Security/.test(line.text()) && errors.push(line.text()));
  for (const processor of ["stripe", "adyen"]) await inBrowser(page, processor);
  await redirectByPost(page);
  assert.deepEqual(errors, []);
} finally {
  await browser.close();
}
for (const processor of ["stripe", "adyen"]) {
  for (const check of [returns, doubleClicksAndOtherCustomers, doubts, withheldChallenge, wrongCode]) {
    await check(new Customer(processor));
  }
}
await processorDown(new Customer("stripe"));
await crashesAndWrongAnswers();
await processorChecksRequests();

const files = readdirSync(DIR).filter((name) => /\.(log|db)$/.test(name));
assert(files.includes("processor.log") && files.includes("orders.db"));
const written = files.map((name) => readFileSync(join(DIR, name))).join() + (await (await fetch(CHARGES)).text());
assert.doesNotMatch(written, new RegExp(`${Object.values(CARDS).join("|")}|cv[cv]\\W+737`));
