// The console without a mouse.

import assert from "node:assert/strict";
import { checkScreens } from "../screens.mjs";

/** The most presses of Tab that one control takes. A date field has a stop for each part and for its calendar. */
const STOPS_PER_CONTROL = 4;

/** Runs in the page. Starts to track which controls have had a visible focus, and returns their number. */
function trackFocus() {
  const isControl = (element) =>
    element.matches("a[href], button, input, select, textarea, summary, [tabindex='0']") ||
    (element.onclick !== null && element.querySelector("a[href], button") === null);
  const isUsable = (element) => element.checkVisibility({ visibilityProperty: true }) && !element.disabled;
  window.unreached = new Set([...document.body.querySelectorAll("*")].filter(isControl).filter(isUsable));
  document.addEventListener("focusin", ({ target }) => {
    const hasOutline = (part) => getComputedStyle(target, part).outlineStyle !== "none";
    if (hasOutline(null) || hasOutline("::after")) window.unreached.delete(target);
  });
  document.querySelector(".skip").focus();
  return window.unreached.size;
}

async function unreachedControls({ page }) {
  await page.keyboard.press("Tab");
  const controls = await page.evaluate(trackFocus);
  const unreached = () => page.evaluate(() => [...window.unreached].map((element) => element.outerHTML.slice(0, 150)));
  for (let [presses, left] = [0, controls]; left > 0 && presses < STOPS_PER_CONTROL * controls; ) {
    for (const end = presses + left; presses < end; presses++) await page.keyboard.press("Tab");
    left = (await unreached()).length;
  }
  return (await unreached()).map((html) => `Tab gives no visible focus to ${html}`);
}

/** Presses Tab until the control has the focus, and then Enter. */
async function activate({ page }, control) {
  await control.waitFor();
  const stops = STOPS_PER_CONTROL * (await page.locator("a, button, input, select, textarea, summary").count());
  for (let presses = 0; !(await control.evaluate((element) => element === document.activeElement)); presses++) {
    assert(presses < stops, `Tab does not reach ${control}`);
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press("Enter");
}

async function approveOnAPhone(world) {
  const id = await world.pay({ amount: "1001", note: "by keyboard" });
  const dana = await world.open("dana", "reports", { width: 390 });
  const { page } = dana;
  await activate(dana, page.getByRole("button", { name: "Menu" }));
  await activate(dana, page.locator("#head nav a[href='#waiting']"));
  await page.locator("#head nav").waitFor({ state: "hidden" });
  await activate(dana, page.locator(`main a[href$='${id}']`).first());
  await page.locator(".request-screen").waitFor();
  await activate(dana, page.getByRole("button", { name: "Approve", exact: true }));
  await dana.expectText("You approved this request");
  await world.approve(id, "alice");
  await world.cluster.waitForState(id, "completed");
}

async function freezeAndUnfreeze(world) {
  const oscar = await world.open("oscar", "nodes");
  for (const [name, result] of [
    ["Freeze…"],
    [/^bank/],
    ["Freeze key bank", "The freeze is in effect"],
    ["Unfreeze…"],
    ["Unfreeze key bank", "The freezes that you confirmed were lifted"],
  ]) {
    await activate(oscar, oscar.page.getByRole("button", { name, exact: true }));
    if (result) await oscar.expectText(result);
  }
}

export default async function (world) {
  const extra = [
    "keys/hot",
    `request/acme/${world.ids.pending}`,
    `request/acme/${world.ids.paid}`,
    "enrol",
    "ceremony",
  ];
  const faults = await checkScreens(world, "alice", { extra }, unreachedControls);
  assert(faults.length === 0, faults.join("\n"));
  await approveOnAPhone(world);
  await freezeAndUnfreeze(world);
}
