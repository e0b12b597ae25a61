// Visits every screen of the console, for the checks that must hold on all of them.

/** The requests whose pages differ most: in their state, their chain or their kind. */
const REQUESTS = [
  "pending",
  "pendingSecond",
  "paid",
  "sent",
  "rejected",
  "refused",
  "overLimit",
  "psbt",
  "bankFile",
  "forward",
  "refresh",
];

/** The screens of a user of the tenant acme that no menu item or tab leads to. */
export const detailScreens = (world) => [
  ...["hot", "btc", "bank"].map((key) => `keys/${key}`),
  ...REQUESTS.map((name) => `request/acme/${world.ids[name]}`),
];

/** Expands everything on the screen, and pauses its automatic refresh. */
export async function expandAll(user) {
  await user.pauseRefresh();
  await user.page.evaluate(() => {
    for (const details of document.querySelectorAll("details")) details.open = true;
  });
}

/**
 * Calls `check(user, name)` on each item of the user's menu, on each of their tabs, and on the `extra` screens. It
 * returns a list of faults. The result has those of all screens, so that one run shows them all.
 */
export async function checkScreens(world, person, { extra = [], ...options }, check) {
  const user = await world.open(person, "enrol", options);
  const links = (selector) => user.page.locator(selector).evaluateAll((all) => all.map((link) => link.hash.slice(1)));
  const [menu, faults] = [await links("#head nav a"), []];
  const screens = new Set([...menu, ...extra]);
  for (const screen of screens) {
    await user.goTo(screen);
    if (menu.includes(screen)) for (const tab of await links(".tabs a:not([aria-current])")) screens.add(tab);
    await expandAll(user);
    const name = screen.replace(
      /[0-9a-f]{32}/,
      (id) => Object.keys(world.ids).find((key) => world.ids[key] === id) ?? id,
    );
    for (const fault of await check(user, name)) faults.push(`${person}, ${name}: ${fault}`);
  }
  return faults;
}
