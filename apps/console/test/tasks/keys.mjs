// A treasurer finds a key's addresses and balances, and an operator learns whether every key is backed up.

import assert from "node:assert/strict";
import { renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { encode } from "uqr";
import { until } from "../cluster.mjs";

const ALL_KEYS = { search: "", lacks_backup: false, offset: 0 };

const rowOf = (user, name) => user.page.locator("tr", { has: user.page.getByRole("link", { name, exact: true }) });

const addressesOf = (user) => user.page.locator(".address-row code").locator("visible=true").allInnerTexts();

/** Checks that the screen has one QR code, with the modules of `text` and a quiet zone, black on white. */
async function expectQrCode(user, text) {
  const { size, data } = encode(text, { ecc: "M", border: 4 });
  const read = (image, size) => {
    const [back, modules] = image.children;
    const isDark = (x, y) => modules.isPointInFill(new DOMPoint(x + 0.5, y + 0.5));
    const indices = [...Array(size).keys()];
    const colours = [back, modules].map((part) => getComputedStyle(part).fill);
    return { size: image.viewBox.baseVal.width, colours, data: indices.map((y) => indices.map((x) => isDark(x, y))) };
  };
  const colours = ["rgb(255, 255, 255)", "rgb(0, 0, 0)"];
  assert.deepEqual(await user.page.locator(".qr").evaluate(read, size), { size, colours, data });
}

async function findsTheHotKey(world, addressOf) {
  const dana = await world.open("dana", "keys");
  const hot = await addressOf("hot");
  assert.match(await rowOf(dana, "hot").innerText(), /2 of 3.*Active.*Backed up.*184.250\.75 USDC.*Ethereum/s);
  await dana.page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await dana.press(`Copy ${hot}`);
  await dana.page.getByText("Copied.").waitFor({ state: "attached" });
  assert.equal(await dana.page.evaluate(() => navigator.clipboard.readText()), hot);

  await dana.fillField("Search by key or tenant", " HOT");
  await rowOf(dana, "btc").waitFor({ state: "detached" });
  await dana.page.getByRole("link", { name: "hot", exact: true }).click();
  await dana.expectText("A signature needs 2 of these 3 nodes. Available now: 3.");
  assert.match(await dana.text(), /12\.5 ETH\s+Ethereum\s+1\s.*Reported by reconciler/s);
  const tron = await addressOf("hot --chain tron");
  const deposits = ["evm", "bitcoin", "tron"].map((chain) => addressOf(`hot --path m/0/0 --chain ${chain}`));
  assert.deepEqual(await addressesOf(dana), [hot, tron, ...(await Promise.all(deposits))]);
  await dana.page.emulateMedia({ colorScheme: "dark" });
  await expectQrCode(dana, hot);
  await dana.press(`QR code of ${tron}`);
  await expectQrCode(dana, tron);

  const child = await addressOf("hot --path m/0/7");
  await dana.fillField("Another path", "m/0/7");
  await dana.press("Show address");
  await dana.expectText(child);
  await expectQrCode(dana, child);
  await dana.checkAccessibility("key");
  await dana.fillField("Another path", "m/44'/0");
  await dana.press("Show address");
  await dana.expectText("without hardened steps");
  assert(!(await dana.text()).includes(child));
  assert.equal((await dana.call("derive", { name: "hot", path: "m/2147483648" })).reason, "PARAMETER_RANGE");
}

async function showsOnlyAddressesThatFit(world, addressOf) {
  const dana = await world.open("dana", "keys/btc-regtest");
  assert.deepEqual(await addressesOf(dana), [await addressOf("btc-regtest --path m/0/0 --chain bitcoin-regtest")]);
  await dana.expectText("tally reconcile");
  const { paths } = await dana.call("key", { name: "exchange" });
  const [{ path, role, addresses }] = paths;
  assert.equal(role, "treasury");
  const expected = ["eip155:1", await addressOf(`exchange --path ${path}`)];
  assert.deepEqual(
    addresses.flatMap(({ chain, address }) => [chain, address]),
    expected,
  );

  assert.deepEqual((await dana.call("key", { name: "notary" })).paths, []);
  assert.equal((await dana.call("derive", { name: "notary", path: "m" })).reason, "PARAMETER_RANGE");
  await world.open("dana", "keys");
  assert.match(await rowOf(dana, "reserve").innerText(), /Awaiting ceremony.*Do not send funds/s);
  await world.open("dana", "keys/reserve");
  await dana.expectText("Do not send funds to this key.");
  assert.equal(await dana.page.locator(".qr").count(), 0);
}

async function marksOldBalances(world) {
  const dana = await world.open("dana", "keys/hot");
  const [hello, { key }] = [await dana.call("hello"), await dana.call("key", { name: "hot" })];
  for (const minutes of [0, 60]) {
    // The page takes the time from the node, so the answer is changed instead of the clock.
    const time = key.balances[0].reported_at + minutes * 60_000;
    await dana.page.route("**/api/hello", (route) => route.fulfill({ json: { ...hello, time } }));
    await world.open("dana", "keys/hot");
    assert.equal((await dana.text()).includes("Stale"), minutes > 0);
    await dana.page.unroute("**/api/hello");
  }
}

async function hidesOtherTenants(world) {
  const gina = await world.open("gina", "keys/hot");
  await gina.expectText("Key not found");
  assert.deepEqual(await gina.call("key", { name: "hot" }), await gina.call("key", { name: "absent" }));
  assert.equal((await gina.call("derive", { name: "hot", path: "m" })).reason, "KEY_NOT_FOUND");
  const { keys, backups } = await gina.call("keys", ALL_KEYS);
  assert.deepEqual(
    keys.map(({ name }) => name),
    ["globex-wallet", "salaries"],
  );
  assert.equal(backups.backed_up + backups.not_backed_up + backups.unknown, 2);
}

async function tellsWhetherKeysAreBackedUp(world) {
  const dana = await world.open("dana", "keys");
  const waitFor = (description, isMet) =>
    until(description, async () => isMet((await dana.call("keys", ALL_KEYS)).backups));
  const waitForAll = () => waitFor("all backups", ({ not_backed_up, unknown }) => not_backed_up + unknown === 0);
  await waitForAll();
  await world.open("dana", "keys");
  await dana.expectText(/^All \d+ keys are backed up/);

  // A file in place of node-2's backup directory makes it unusable. node-1 learns of that from node-2.
  const directory = join(world.cluster.dir, "backups/node-2");
  renameSync(directory, `${directory}.away`);
  writeFileSync(directory, "");
  try {
    await waitFor("a missing backup", ({ not_backed_up }) => not_backed_up > 0);
    await world.open("dana", "keys");
    await dana.expectText("Keys that are not backed up");
    await dana.page.getByLabel("Only keys without a confirmed backup").check();
    await rowOf(dana, "bank").waitFor({ state: "detached" });
    await dana.page.getByRole("link", { name: "hot", exact: true }).click();
    await dana.expectText("Holders");
    assert.match(await dana.text(), /node-1.*?Backed up.*node-2.*Not backed up.*node-3.*Backed up/s);
  } finally {
    rmSync(directory);
    renameSync(`${directory}.away`, directory);
  }
  await waitForAll();

  // Only node-1 knows the backup of the key in its HSM.
  await world.open("dana", "keys", { node: 2 });
  assert.match(await rowOf(dana, "bank").innerText(), /Backup unknown/);
  const link = dana.page.locator(".notice").getByRole("link", { name: "node-1" });
  assert.equal(await link.getAttribute("href"), `${world.cluster.consoleUrls[0]}/#keys`);
}

export default async function (world) {
  const addressOf = async (options) => (await world.cluster.tally(`key address ${options}`)).address;
  for (const key of [
    "exchange --scheme ecdsa-secp256k1",
    "btc-regtest --scheme schnorr-secp256k1-taproot --purpose transaction",
    "notary --scheme ed25519 --purpose message",
    "reserve --scheme ed25519 --purpose transaction",
  ])
    await world.cluster.tally(`key create ${key} --threshold 2`);
  await findsTheHotKey(world, addressOf);
  await showsOnlyAddressesThatFit(world, addressOf);
  await marksOldBalances(world);
  await hidesOtherTenants(world);
  await tellsWhetherKeysAreBackedUp(world);
}
