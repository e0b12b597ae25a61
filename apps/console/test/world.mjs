// One cluster with two tenants, their users, and a day's work in its logs. tasks.mjs runs every task against it.

import assert from "node:assert/strict";
import { User } from "./browser.mjs";
import { transfer, VENDOR } from "./cluster.mjs";
import { startProcessor, withChain } from "./counterparts.mjs";
import { GLOBEX_PAYEE, MARKUP, SECOND_VENDOR, USDC, writePolicy } from "./world-policy.mjs";

export { GLOBEX_PAYEE, MARKUP, SECOND_VENDOR, VENDOR };

/** The card networks' test numbers. The token domain `cards` holds them. */
export const CARD_NUMBERS = ["4111111111111111", "5555555555554444", "378282246310005"];

/** Makes a command use the client of the tenant globex. */
export const GLOBEX = " --profile globex/profile.toml";

const ECDSA = "--scheme ecdsa-secp256k1 --threshold 2";

const SUPPLIERS =
  transfer("Paper mill", "FR1420041010050500013M02606", "1830.40") +
  transfer("Landlord", "BE68539007547034", "2600.00");

const reconcilerConfig = (url) => `state = "reconcile.db"
bundle = "policy.bundle"
auditor = "reconciler/profile.toml"
profiles = ["reconciler/profile.toml", "globex/profile.toml"]
chain = [{ id = "eip155:1", confirmations = 1, rpc = [{ name = "own", url = "${url}" }] }]
key = [{ name = "hot", starting_block = { "eip155:1" = 1 } }, { name = "globex-wallet", starting_block = { "eip155:1" = 1 } }]
`;

function toUnits(amount, decimals) {
  const [whole, fraction = ""] = String(amount).split(".");
  return BigInt(whole + fraction.padEnd(decimals, "0"));
}

export class World {
  /** Request IDs, EVM addresses and passkeys, each by name. */
  ids = {};
  addresses = {};
  credentials = {};
  #users = new Map();

  constructor(cluster, browser) {
    Object.assign(this, { cluster, browser });
  }

  async start() {
    const { cluster } = this;
    await cluster.init(async () => {
      const port = await startProcessor(cluster.read("node-2/node.pem"), cluster.read("node-2/node.key"));
      this.credentials = writePolicy(cluster, port);
    });
    cluster.configure((text) => text.replace('delay_max = "1s"\n', ""));
    await cluster.up();
    await this.#createKeys();
    await this.#reportBalances();
    await this.#storeCards();
    await this.#payForGlobex();
    await this.#payForAcme();
  }

  async #createKeys() {
    for (const key of [
      `hot ${ECDSA}`,
      `btc ${ECDSA}`,
      "spare --scheme ed25519 --threshold 2 --purpose transaction",
      "guarded --scheme ed25519 --threshold 2 --purpose transaction",
      "bank --scheme ecdsa-p256 --backing hsm --home node-1 --purpose transaction",
      `globex-wallet ${ECDSA}${GLOBEX}`,
      `salaries --scheme ed25519 --threshold 2 --purpose transaction${GLOBEX}`,
    ])
      await this.cluster.tally(`key create ${key}`);
    this.ids.refresh = await this.cluster.request("key refresh spare");
    this.addresses.hot = (await this.cluster.tally("key address hot")).address;
    this.addresses["globex-wallet"] = (await this.cluster.tally(`key address globex-wallet${GLOBEX}`)).address;
  }

  #reportBalances() {
    const balances = {
      [this.addresses.hot]: [toUnits("12.5", 18), toUnits("184250.75", 6)],
      [this.addresses["globex-wallet"]]: [toUnits("3.1415", 18), toUnits("975310", 6)],
    };
    return withChain(USDC[1], balances, (url) => {
      this.cluster.write("reconcile.toml", reconcilerConfig(url));
      return this.cluster.tally("reconcile --config reconcile.toml");
    });
  }

  async #storeCards() {
    const { cluster } = this;
    await cluster.tally("domain create cards --home node-1");
    await cluster.tally(`domain create globex-vault --home node-1${GLOBEX}`);
    const tokens = [];
    for (const number of CARD_NUMBERS) {
      const { token, stderr } = await cluster.pipeToTally(number, "token create --domain cards --expiry 2040-12");
      assert(token, stderr);
      tokens.push(token);
    }
    const charge = `token forward ${tokens[0]} --domain cards --route charge --currency EUR --amount`;
    this.ids.forward = await cluster.request(`${charge} 40`);
    this.ids.refusedForward = await cluster.request(`${charge} 70`);
  }

  async #payForGlobex() {
    const payment = { key: "globex-wallet", to: GLOBEX_PAYEE };
    this.ids.globexPaid = await this.pay({ ...payment, amount: "642.31", note: "Globex catering" });
    this.ids.globexPending = await this.pay({ ...payment, amount: "7531.86", note: "Globex bonus" });
    this.ids.payroll = await this.cluster.request(`sign salaries --payment payroll.xml --valid-for 8h${GLOBEX}`);
  }

  async #payForAcme() {
    const { cluster, ids } = this;
    const payments = {
      paid: { amount: "2500", note: "Invoice 2026-117, servers in December" },
      sent: { amount: "480.25", to: SECOND_VENDOR, note: MARKUP },
      signed: { amount: "120", note: "Domain renewals" },
      eth: { asset: "ETH", amount: "0.45", note: "Validator hosting" },
      base: { chain: 8453, amount: "900", note: "Support contract" },
      secondEth: { asset: "ETH", amount: "0.4", note: "Archive node" },
      overLimit: { asset: "ETH", amount: "0.3", note: "Second archive node" },
      refused: { amount: "4500", note: "Annual prepayment" },
      rejected: { amount: "1300", note: "Invoice 2026-117 again" },
      pending: { amount: "3200", note: "Invoice 2026-131, storage" },
      pendingSecond: { chain: 8453, amount: "1750.5", to: SECOND_VENDOR, note: MARKUP },
    };
    for (const [name, payment] of Object.entries(payments)) ids[name] = await this.pay(payment);
    for (const person of ["alice", "bob"]) await this.approve(ids.paid, person);
    await cluster.waitForState(ids.paid, "completed");
    await cluster.tally(`request outcome ${ids.paid} final`);
    await cluster.tally(`request outcome ${ids.sent} sent`);
    await cluster.tally(`reject ${ids.rejected} --key client/people/bob.key --yes`, `--reason=${MARKUP}`);
    const suppliers = cluster.read("payroll.xml").replaceAll("Globex", "Acme").replace("salaries-12", "suppliers-12");
    cluster.write("suppliers.xml", suppliers.replace(/<CdtTrfTxInf>.*<\/CdtTrfTxInf>/s, SUPPLIERS));
    ids.bankFile = await cluster.request("sign bank --payment suppliers.xml");
    await cluster.tally("dev samples btc --out samples");
    ids.bitcoin = await cluster.request("sign btc --psbt samples/vendors.psbt --out signed.psbt");
    ids.psbt = await cluster.request("sign btc --psbt samples/false-change.psbt --out refused.psbt");
  }

  /** Requests an EVM payment, and returns the request ID. */
  pay({ key = "hot", chain = 1, asset = "USDC", amount, to = VENDOR, note = "" }) {
    const [tx, nonce] = [JSON.parse(this.cluster.read("examples/usdc-250.json")), this.cluster.nonce++];
    const words = [BigInt(to), toUnits(amount, 6)].map((value) => value.toString(16).padStart(64, "0"));
    const call =
      asset === "ETH"
        ? { to, value: String(toUnits(amount, 18)), input: "0x", gasLimit: 21_000 }
        : { to: USDC[chain], input: `0xa9059cbb${words.join("")}` };
    this.cluster.write(`tx-${nonce}.json`, JSON.stringify({ ...tx, ...call, chainId: chain, nonce }));
    const validity = Number(amount) > 1000 || Number(amount) === 77 ? " --valid-for 8h" : "";
    const profile = key === "globex-wallet" ? GLOBEX : "";
    return this.cluster.request(`sign ${key} --evm-tx tx-${nonce}.json${validity}${profile}`, `--note=${note}`);
  }

  /** Approves a request of the tenant acme with a trial user's key file. */
  approve = (id, person) => this.cluster.tally(`approve ${id} --key client/people/${person}.key --yes`);

  /** Shows a screen in this user's browser, logging in if necessary. Each user has one browser for a whole task. */
  async open(name, screen, { node = 1, language = "en", width = 1280 } = {}) {
    const [user, url] = [await this.user(name), this.cluster.consoleUrls[node - 1]];
    // On a busy machine, the refreshes of several users' pages could together exceed the node's limit on queries.
    for (const other of this.#users.values()) if (other.consoles.size > 0) await other.pauseRefresh();
    const isFirstVisit = !user.consoles.has(url);
    if (isFirstVisit) {
      await user.open(url);
      await user.logIn(name in this.credentials ? undefined : name);
      user.consoles.add(url);
    } else if (!user.page.url().startsWith(url)) await user.open(url);
    // A button that happens to appear under the pointer would pause the automatic refresh.
    await user.page.mouse.move(0, 0);
    await user.page.evaluate((language) => localStorage.setItem("language", language), language);
    await user.page.setViewportSize({ width, height: 800 });
    // The page reads the language only when it loads.
    await (isFirstVisit && language === "en" ? user.goTo(screen) : user.open(`${url}/#${screen}`));
    return user;
  }

  /** Returns this user's browser, without opening a console in it. */
  async user(name) {
    if (!this.#users.has(name)) {
      const [user, credential] = [await User.create(this.browser), this.credentials[name]];
      if (credential) await user.cdp.send("WebAuthn.addCredential", { ...user.device, credential });
      this.#users.set(name, Object.assign(user, { consoles: new Set() }));
    }
    return this.#users.get(name);
  }

  /** Runs a task, checks that no page has reported an error, and closes the task's browsers. */
  async run(task) {
    try {
      await task(this);
      for (const [name, user] of this.#users) assert.deepEqual(user.errors, [], `errors in the pages of ${name}`);
    } catch (error) {
      for (const [name, user] of this.#users)
        console.log(`${name} at ${user.page.url()}\n${(await user.text().catch(() => "")).slice(0, 1500)}\n`);
      throw error;
    } finally {
      for (const user of this.#users.values()) await user.page.context().close();
      this.#users.clear();
    }
  }
}
