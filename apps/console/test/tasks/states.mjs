// Every screen while it loads, when its node does not respond, and for a user who has nothing to see.

import assert from "node:assert/strict";

const isDataCall = (url) => url.pathname.startsWith("/api/") && url.pathname !== "/api/hello";

async function loadsFailsAndRecovers(user, screen) {
  const { page } = user;
  let fail;
  const failure = new Promise((resolve) => {
    fail = resolve;
  });
  await page.route(isDataCall, (route) => failure.then(() => route.abort()));
  await page.evaluate((screen) => history.replaceState(null, "", `#${screen}`), screen);
  await page.reload();
  await page.locator("main .loading").first().waitFor();
  if (screen === "keys") await user.checkAccessibility("loading");
  fail();
  const message = page.locator("main").getByText("The node is not responding").first();
  await message.waitFor();
  // Otherwise a screen that refreshes by itself could recover before the button is pressed.
  if (screen !== "overview") await user.pauseRefresh();
  if (screen === "keys") await user.checkAccessibility("error");
  await page.unroute(isDataCall);
  // The overview has no button. Its next refresh fills in the missing parts.
  if (screen !== "overview") await user.press(/^(Try again|Search|Show)$/);
  await message.waitFor({ state: "detached" });
  await page.locator("main:not(:has(.loading, [role=alert])) h1").waitFor();
}

export default async function (world) {
  // Another application's cookie, which is not ASCII, must not hide the session.
  const { page } = await world.user("dana");
  await page.context().addCookies([{ name: "user", value: "José", url: world.cluster.consoleUrls[0] }]);
  const dana = await world.open("dana", "enrol");
  const menu = await dana.page.locator("#head nav a").evaluateAll((all) => all.map((link) => link.hash.slice(1)));
  for (const screen of [...menu, "keys/hot", `request/acme/${world.ids.paid}`])
    await loadsFailsAndRecovers(dana, screen);

  const nora = await world.open("nora", "enrol");
  for (const screen of ["overview", "waiting", "activity", "keys", "cards"]) {
    await nora.goTo(screen);
    assert((await nora.page.locator("main .empty").count()) > 0, `${screen} has no empty state: ${await nora.text()}`);
    await nora.checkAccessibility(`empty-${screen}`);
  }
}
