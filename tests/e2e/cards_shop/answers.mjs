// answers.mjs READY PROCESSOR: takes every answer of the test processor to an ended order, and tries webhooks of its
// own. READY is the output of `tally --json dev shop --no-example`.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHmac } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import {
  answer,
  assertCharges,
  CARDS,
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
  waitFor,
} from "./customer.mjs";

const CLOSED = /We have closed this order/;
const SECRET = readFileSync(join(DIR, SETTINGS.stripe.webhook_secret_file), "utf8").trim();
const PROCESSOR = process.argv[3];
const visa = (end) => `4${end.padStart(15, "0")}`;
/** The processor answers with the status 500, charges nothing, and sends no webhook. */
const LOST = visa("90193");
/** How an order ends with Stripe and with Adyen if the customer pays once and leaves, by the end of the test card. */
const ENDS = [
  [PAID, PAID, "119 5126 90011 90037 90169 90177 90219 90235"],
  [FAILED, FAILED, "2 90045 90052 90060 90094 90102 90110 90128 90136 90144 90185"],
  [FAILED, CLOSED, "90151"],
  [CLOSED, CLOSED, "3220 90029 90078 90086 90193 90201 90227"],
].flatMap(([stripe, adyen, ends]) => ends.split(" ").map((end) => ({ number: visa(end), stripe, adyen })));

const post = async (processor, body, headers) =>
  (await fetch(`${SHOP}/webhooks/${processor}`, { method: "POST", body, headers })).status;

function stripeWebhook({ reference, isPaid, isOtherEvent, value, currency, secret, age, tamper }) {
  const status = isPaid ? "succeeded" : "requires_payment_method";
  const object = { status, amount: value, currency: currency.toLowerCase(), metadata: { reference } };
  const type = isOtherEvent ? "charge.refunded" : `payment_intent.${isPaid ? "succeeded" : "payment_failed"}`;
  const body = JSON.stringify({ type, data: { object } });
  const time = Math.floor(Date.now() / 1000) - age;
  const signature = createHmac("sha256", secret).update(`${time}.${body}`).digest("hex");
  return post("stripe", tamper(body), { "stripe-signature": `t=${time},v1=00,v1=${signature},v0=00` });
}

function adyenWebhook({ reference, isPaid, isOtherEvent, value, currency, secret, tamper }) {
  const eventCode = isOtherEvent ? "REFUND" : "AUTHORISATION";
  const signed = `P1::Shop:${reference}:${value}:${currency}:${eventCode}:${isPaid}`;
  const hmacSignature = createHmac("sha256", Buffer.from(secret, "hex")).update(signed).digest("base64");
  const item = {
    pspReference: "P1",
    merchantAccountCode: "Shop",
    merchantReference: reference,
    amount: { value, currency },
    eventCode,
    success: String(isPaid),
    additionalData: { hmacSignature },
  };
  return post("adyen", tamper(JSON.stringify({ notificationItems: [{ NotificationRequestItem: item }] })));
}

/** Reports that an attempt is paid, except for the changes. Returns the shop's status. */
function webhook(processor, order, attempt, changes = {}) {
  const reference = `${order.replace("/orders/", "")}-${attempt}`;
  const usual = { reference, isPaid: true, value: 450, currency: "EUR", secret: SECRET, age: 0, tamper: String };
  return (processor === "stripe" ? stripeWebhook : adyenWebhook)({ ...usual, ...changes });
}

async function forgedAndUnrelatedWebhooks(ada) {
  const { processor } = ada;
  const order = await ada.order();
  await ada.checkOut(order, LOST);
  const forged = [
    { secret: "00".repeat(32) },
    { value: 1, tamper: (body) => body.replace(":1,", ":450,") },
    processor === "stripe" ? { age: 3600 } : { tamper: (body) => body.replace("hmacSignature", "other") },
  ];
  for (const changes of forged) assert.equal(await webhook(processor, order, 0, changes), 400);
  for (const body of ["", "{}", "[]", '{"notificationItems":[{"NotificationRequestItem":1}]}']) {
    assert.equal(await post(processor, body), 400);
    assert.equal(await post(processor, body, { "stripe-signature": "t=1,v1=é" }), 400);
  }

  for (const changes of [{ isOtherEvent: true }, { value: 45 }, { currency: "USD" }, { reference: "other" }]) {
    assert.equal(await webhook(processor, order, 0, changes), 200);
  }
  assert.equal(await webhook(processor, order, 1), 200);
  assert.equal(await webhook(processor === "stripe" ? "adyen" : "stripe", order, 0), 200);
  assert.match(await ada.read(order), UNKNOWN);

  for (const isPaid of [true, true, false]) {
    assert.equal(await webhook(processor, order, 0, { isPaid }), 200);
    assert.match(await ada.read(order), PAID);
  }
}

async function webhooksOfAnEarlierAttempt(ada) {
  const order = await ada.order();
  await ada.checkOut(order, CARDS.declined);
  await ada.checkOut(order, LOST, { attempt: 1 });
  await webhook(ada.processor, order, 0, { isPaid: false });
  assert.match(await ada.read(order), UNKNOWN);
  await webhook(ada.processor, order, 0);
  assert.match(await ada.read(order), PAID);
  assert.match(await ada.read("/"), /No saved cards/);

  for (const attempt of [1, 1, 0]) await webhook(ada.processor, order, attempt);
  const script = "import orders, sys; print(orders.find('id', sys.argv[2])[0].to_refund)";
  const id = order.replace("/orders/", "");
  const toRefund = execFileSync("python3", ["-c", script, "../shop.json", id], { cwd: join(DIR, "example") });
  assert.equal(String(toRefund), `${id}-1\n`);
}

async function webhooksUpdateTheCard(ada) {
  const [old, renewed] = [await ada.order(), await ada.order()];
  const late = location(await ada.checkOut(old, CARDS.challenged));
  await answer(location(await ada.checkOut(renewed, CARDS.challenged, { expiry: "2091-05" })), "pass");
  await ada.sees("/", /expires 05\/2091/);
  const back = await answer(late, "pass");
  await ada.sees(old, PAID);
  // Neither webhook has the transaction ID, and only Stripe can be asked for it without the customer.
  if (ada.processor === "adyen") await ada.send(back);
  const [repeat] = await charges(location(await ada.send(`${old}/repeat`, {})));
  assert.deepEqual([repeat.state, repeat.expiry], ["paid", "2091-05"]);
}

async function payAndLeave(processor, number, end) {
  const ada = new Customer(processor);
  const order = await ada.order();
  const next = location(await ada.checkOut(order, number));
  return { ada, order, number, next, end, name: `${number} with ${processor}` };
}

async function assertEnded({ ada, order, end, name }) {
  await waitFor(`${end} for ${name}`, async () => end.test(await ada.read(order)));
  const paid = (await charges(order)).filter(({ state }) => state === "paid");
  assert.equal(paid.length, end === PAID ? 1 : 0, name);
}

async function closedOrderTakesOnlyItsLatePayment({ ada, order, next }) {
  const token = await ada.store(await ada.order(), CARDS.approved);
  for (const attempt of [0, 1]) await ada.send(order, { ...FIELDS, token, attempt });
  await answer(next, "pass");
  await ada.sees(order, PAID);
  await assertCharges(order, "paid");
}

const known = readFileSync(join(DIR, "example/test_processor_cards.py"), "utf8").match(/\b4000\d{12}\b/g);
assert.deepEqual(new Set(ENDS.map(({ number }) => number)), new Set(known));

let shop = await startShop(SETTINGS);
try {
  const left = [];
  for (const card of ENDS) left.push(await payAndLeave(PROCESSOR, card.number, card[PROCESSOR]));
  for (const check of [forgedAndUnrelatedWebhooks, webhooksOfAnEarlierAttempt, webhooksUpdateTheCard]) {
    await check(new Customer(PROCESSOR));
  }
  for (const order of left.filter(({ end }) => end !== CLOSED)) await assertEnded(order);
  await waitFor("the last webhook", async () => (await control({})) === 0);

  await shop.kill();
  shop = await startShop({ ...SETTINGS, give_up_seconds: 1 });
  for (const order of left) await assertEnded(order);
  await closedOrderTakesOnlyItsLatePayment(left.find(({ number }) => number === visa("3220")));
} finally {
  await shop.kill();
}
