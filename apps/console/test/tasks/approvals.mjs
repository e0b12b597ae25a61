// The Approvals screen: a phone's first screen, the list, batches and rejections.

import assert from "node:assert/strict";
import { LOOKALIKE, transfer, VENDOR } from "../cluster.mjs";
import { GLOBEX } from "../world.mjs";

/** What a browser leaves of a phone's screen. */
const PHONE = { width: 390, height: 664 };

const LONG_NOTE = "Please pay this at once. ".repeat(10).trim();
const PAYMENTS = 500;

/** A valid German IBAN for an account number. */
function iban(account) {
  const bban = `37040044${String(account).padStart(10, "0")}`;
  return `DE${String(98n - (BigInt(`${bban}131400`) % 97n)).padStart(2, "0")}${bban}`;
}

/** Makes the node's answers say that the policy bundle expires tomorrow, with a renewal: the longest banner. */
const showExpiryBanner = ({ page }) =>
  page.route("**/api/hello", async (route) => {
    const headers = { ...(await route.request().allHeaders()), "sec-fetch-site": "same-origin" };
    const info = await (await route.fetch({ headers })).json();
    const expiry = { severity: "warning", date_ms: info.time + 86_400_000 };
    await route.fulfill({ json: { ...info, expiry, renews_at: expiry.date_ms } });
  });

/** Runs in the page. Whether both ends of an element are on the screen, with nothing on top of them. */
function isInView(element) {
  const { left, right, top, bottom } = element.getBoundingClientRect();
  const isOnTop = (y) => {
    const found = document.elementFromPoint((left + right) / 2, y);
    return found !== null && found.closest(".decision") === element.closest(".decision");
  };
  return left >= 0 && right <= innerWidth && isOnTop(top + 1) && isOnTop(bottom - 1);
}

/** Checks the first screen of a request, and of the list in which it is the most urgent, in both languages. */
async function checkFirstScreen(world, name, screen, texts, selectors) {
  await showExpiryBanner(await world.user(name));
  for (const [language, approve] of Object.entries({ en: "Approve", zh: "批准" }))
    for (const hash of [screen, "waiting"]) {
      const user = await world.open(name, hash, { language, width: PHONE.width });
      const { page } = user;
      await user.pauseRefresh();
      await page.setViewportSize(PHONE);
      const card = page.locator(".pending");
      for (const part of [
        page.locator(".screen > .notice").first(),
        ...texts.map((text) => card.getByText(text).first()),
        ...selectors.map((selector) => card.locator(selector)),
        card.getByRole("button", { name: approve, exact: true }),
      ])
        assert(await part.evaluate(isInView), `${hash} in ${language}: ${part} is not on the first screen`);
    }
  await (await world.user(name)).page.unrouteAll({ behavior: "ignoreErrors" });
}

async function rejectLookalikeOnAPhone(world) {
  const id = await world.cluster.pay(77, LONG_NOTE, LOOKALIKE);
  await checkFirstScreen(
    world,
    "dana",
    `request/acme/${id}`,
    ["77 USDC", LOOKALIKE],
    [".payee", ".bad:has(.lookalike)"],
  );
  const dana = await world.user("dana");
  const { page } = dana;
  assert.match(await page.locator(".pending").innerText(), /Ethereum 上的转账[\s\S]*手续费\s+最多 0\.002 ETH/);
  for (const control of await page.locator(".pending :is(button, summary):visible").all()) {
    await control.focus();
    assert(await control.evaluate(isInView), `the buttons cover ${await control.innerText()}`);
  }
  await dana.press("驳回…");
  await dana.expectText("驳回不可撤销");
  assert.equal(await page.getByRole("button", { name: "批准", exact: true }).count(), 0);
  await dana.fillField("原因", "地址不对");
  await dana.press("确认驳回");
  await dana.expectText("你已驳回。");
  assert.equal((await world.cluster.tally(`request show ${id}`)).reason, "REJECTED");
}

async function approveLargeFileOnAPhone(world) {
  const { cluster } = world;
  const transfers = Array.from({ length: PAYMENTS }, (_, at) => transfer(`Employee ${at}`, iban(at), "10.01"));
  const file = cluster.read("payroll.xml").replace("<NbOfTxs>2", `<NbOfTxs>${PAYMENTS}`);
  cluster.write("large.xml", file.replace(/<CdtTrfTxInf>.*<\/CdtTrfTxInf>/s, transfers.join("")));
  const command = `sign globex-wallet --payment large.xml --valid-for 2h${GLOBEX}`;
  const id = await cluster.request(command, `--note=${LONG_NOTE}`);
  await checkFirstScreen(world, "grace", `request/globex/${id}`, ["5\u202f005.00 EUR", "Employee 0", iban(0)], []);
  const grace = await world.user("grace");
  await grace.expand("显示其余 495 笔付款");
  await grace.page
    .locator(".payments")
    .getByText(iban(PAYMENTS - 1))
    .waitFor();
  assert.equal(await grace.page.locator(".payments tbody tr").count(), PAYMENTS);
  assert.equal(await grace.page.locator(`.queue tr:has([href$='${id}']) input`).count(), 0, "too long for a batch");
  await grace.press("批准");
  await grace.expectText("你已批准。");
  await cluster.waitForState(id, "completed", GLOBEX);
}

async function approveBatchAfterReview(world) {
  const { cluster } = world;
  const ids = [await cluster.pay(1010, "batch one"), await cluster.pay(1020, "batch two")];
  const dana = await world.open("dana", "waiting");
  const { page } = dana;
  const row = (id) => page.locator(`tr:has([href$='${id}'])`);
  const cells = new RegExp(
    `1\u202f010 USDC\\s+1\u202f010.00 USD\\s+Ethereum · hot\\s+Hosting vendor\\s+${VENDOR}\\s+batch one\\s+Nobody`,
    "i",
  );
  assert.match(await row(ids[0]).innerText(), cells);

  ids.push(await cluster.pay(1030, "batch three"));
  const before = await row(ids[0]).boundingBox();
  await page.getByRole("button", { name: "The list has changed" }).waitFor();
  assert.deepEqual(await row(ids[0]).boundingBox(), before, "the list must not move by itself");
  await dana.press(/The list has changed/);
  await row(ids[2]).waitFor();

  const { mine, requests } = await dana.call("waiting", { offset: 1, limit: 2 });
  assert.deepEqual([mine, requests.map(({ id }) => id)], [await page.locator(".queue input").count(), ids.slice(1)]);

  for (const id of ids) await row(id).getByRole("checkbox").check();
  assert.equal(await page.getByRole("button", { name: /^Approve/ }).count(), 0, "the list itself approves nothing");
  await dana.press("Review 3 selected");
  const texts = await page.locator(".pending pre").allTextContents();
  assert.deepEqual(
    texts.slice(1),
    requests.map(({ text }) => text),
  );
  await dana.checkAccessibility("review");
  await dana.press("Approve 3 selected: 3\u202f060 USDC");
  await dana.expectText("You approved 3 of 3");
  assert.match(await row(ids[0]).innerText(), /dana\s+Needs 1 of treasury/);
  for (const id of ids) await cluster.tally(`reject ${id} --key client/people/bob.key --yes --reason=test`);
}

/** This cluster has no risk provider, so the test adds its verdict to the node's answer. */
async function flaggedRequestMustBeOpened(world) {
  const id = await world.cluster.pay(1040, "flagged");
  const dana = await world.user("dana");
  await dana.page.route("**/api/waiting", async (route) => {
    const headers = { ...(await route.request().allHeaders()), "sec-fetch-site": "same-origin" };
    const json = await (await route.fetch({ headers })).json();
    const risk = { provider: "screen", verdict: "<b>x</b>", score: null, built_in: false, flagged: true };
    json.requests.find((request) => request.id === id)?.reasons.risks.push(risk);
    await route.fulfill({ json });
  });
  await world.open("dana", "waiting");
  const row = dana.page.locator(`tr:has([href$='${id}'])`);
  assert.match(await row.innerText(), /Flagged/);
  assert.equal(await row.getByRole("checkbox").count(), 0);
  await dana.page.unrouteAll({ behavior: "ignoreErrors" });

  await world.open("dana", `request/acme/${id}`);
  assert.match(await dana.page.locator(".pending").innerText(), /^Rule \S+ requires approval by 2 of treasury/);
  assert.match(await dana.page.locator(".pending").innerText(), /3 payments, 3.520 USDC in all/);
  await world.cluster.tally(`reject ${id} --key client/people/bob.key --yes --reason=test`);
}

export default async function (world) {
  await rejectLookalikeOnAPhone(world);
  await approveLargeFileOnAPhone(world);
  await approveBatchAfterReview(world);
  await flaggedRequestMustBeOpened(world);
}
