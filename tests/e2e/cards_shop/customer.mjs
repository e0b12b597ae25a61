// Plays the example shop's customers. The script's first argument is the output of `tally --json dev shop`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { setTimeout } from "node:timers/promises";

export const { shop_url: SHOP, charges_url: CHARGES, settings: SETTINGS_FILE } = JSON.parse(process.argv[2]);
export const SETTINGS = JSON.parse(readFileSync(SETTINGS_FILE));
export const DIR = dirname(SETTINGS_FILE);
export const CARDS = {
  approved: "5555555555554444",
  declined: "4000000000000002",
  challenged: "5454545454545454",
  challengedByPost: "4000000000090029",
  unreadable: "4000000000000119",
  serverError: "4000000000005126",
};
export const FIELDS = {
  email: "ada@example.com",
  language: "en",
  color_depth: 24,
  screen_height: 800,
  screen_width: 600,
  time_zone_offset: 0,
};
export const PAID = /Paid\. Thank you/;
export const FAILED = /you were not charged/;
export const WAITING = /Your bank must confirm/;
export const UNKNOWN = /no confirmation yet/;

export const location = (response) => response.headers.get("location");

/** The processor's own record of an order, which is named by its path. */
export async function charges(order) {
  const all = await (await fetch(CHARGES)).json();
  return all.filter(({ reference }) => `/orders/${reference}`.startsWith(`${order}-`));
}

export async function assertCharges(order, ...states) {
  const found = (await charges(order)).map(({ state, amount, currency }) => `${state} ${amount} ${currency}`);
  assert.deepEqual(
    found,
    states.map((state) => `${state} 450 EUR`),
  );
}

/** Sets controls of the test processor. Returns the number of webhooks that it has yet to deliver. */
export async function control(fields) {
  const response = await fetch(new URL("/controls", CHARGES), { method: "POST", body: new URLSearchParams(fields) });
  return (await response.json()).undelivered;
}

/** Runs a copy of the shop with other settings. */
export async function startShop(settings) {
  writeFileSync(join(DIR, "second.json"), JSON.stringify(settings));
  const child = spawn("python3", ["example/shop.py", "second.json"], {
    cwd: DIR,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  const [line] = await once(child.stdout, "data");
  const kill = () => {
    child.kill("SIGKILL");
    return exited;
  };
  return { url: String(line).match(/http\S+/)[0], kill };
}

export async function waitFor(what, holds) {
  const deadline = Date.now() + 120_000;
  while (!(await holds())) {
    assert(Date.now() < deadline, `gave up waiting for ${what}`);
    await setTimeout(100);
  }
}

/** A customer without a browser, who controls the order of events. */
export class Customer {
  cookie = "";
  shop = SHOP;

  constructor(processor) {
    this.processor = processor;
  }

  async send(path, fields, origin = SHOP) {
    const post = fields && { method: "POST", body: new URLSearchParams(fields) };
    const headers = { origin, cookie: this.cookie };
    const response = await fetch(this.shop + path, { ...post, headers, redirect: "manual" });
    this.cookie ||= response.headers.get("set-cookie").split(";")[0];
    return response;
  }

  read = async (path) => (await this.send(path)).text();
  order = async () => location(await this.send("/orders", { item: "Tea", processor: this.processor, amount: 1 }));
  pay = (order, token, attempt = 0) => this.send(order, { ...FIELDS, token, attempt, amount: 1 });

  async store(order, number, cvv = "737", expiry = "2090-04") {
    const [, ticket] = (await this.read(order)).match(/ticket="(.*?)"/);
    const body = JSON.stringify({ ticket, nonce: "ab".repeat(16), number, cvv, expiry, holder: "Ada" });
    const headers = { "content-type": "application/json" };
    const response = await fetch(`${SETTINGS.form}/cards`, { method: "POST", headers, body });
    assert.equal(response.status, 200);
    return (await response.json()).token;
  }

  /** Types a card into the form, and presses Pay. */
  async checkOut(order, number, { cvv = "737", expiry = "2090-04", attempt = 0 } = {}) {
    const token = await this.store(order, number, cvv, expiry);
    return this.send(order, { ...FIELDS, token, expiry, attempt });
  }

  sees = (path, text) => waitFor(`${text} at ${path}`, async () => text.test(await this.read(path)));
}

/** Answers a challenge, and returns the path to which the bank sends the customer. */
export async function answer(challenge, result) {
  const response = await fetch(challenge, { method: "POST", body: `result=${result}`, redirect: "manual" });
  return location(response).replace(SHOP, "");
}
