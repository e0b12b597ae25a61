// Chromium, with a virtual authenticator for each user.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import axe from "axe-core";
import { chromium } from "playwright-core";

/** Widths and colour schemes. The first two cover each width and each scheme once, and so do the last two. */
export const LAYOUTS = [
  [390, "dark"],
  [1280, "light"],
  [390, "light"],
  [1280, "dark"],
];

/** Taller than any screen that has a sticky bar. A still taller window is slow to paint. */
const WINDOW_HEIGHT_MAX = 4_000;

const LOADED = "main:not(:has(.loading)) h1";

const DISABLED_FEATURES = [
  // Chromium would prepare the address bar's pop-ups and a spare process for each user, which takes over a second.
  "SpareRendererForSitePerProcess",
  "WebUIOmniboxAimPopup",
  "WebUIOmniboxPopup",
  // This list replaces that of Playwright, which has the following features.
  "AimEnabled",
  "AvoidCorsURLLoaderRestartOnRedirect",
  "AvoidUnnecessaryBeforeUnloadCheckSync",
  "DestroyProfileOnBrowserClose",
  "HttpsFirstBalancedModeAutoEnable",
  "HttpsUpgrades",
  "LensOverlay",
  "MediaRouter",
  "NetworkTimeServiceQuerying",
  "OptimizationHints",
  "PaintHolding",
  "PreconnectToSearch",
  "SuppressFullscreenFromUnfocusedView",
  "ThirdPartyStoragePartitioning",
];

export function launch() {
  const candidates = ["chromium", "chromium-browser"].flatMap((name) =>
    process.env.PATH.split(delimiter).map((dir) => join(dir, name)),
  );
  const executablePath = process.env.TALLY_CHROMIUM ?? candidates.find(existsSync);
  assert(executablePath, "chromium is missing; install it with `make setup` (apt-get install chromium)");
  return chromium.launch({
    executablePath,
    timeout: 180_000,
    args: ["--disable-background-networking", "--disable-quic", `--disable-features=${DISABLED_FEATURES}`],
  });
}

export class User {
  /** Creates a user with a separate browser context. `device` overrides the authenticator's options. */
  static async create(browser, device = {}) {
    const user = new User();
    const context = await browser.newContext({
      locale: "en-GB",
      timezoneId: "UTC",
      viewport: { width: 1280, height: 800 },
    });
    context.setDefaultTimeout(120_000);
    // Tries a new build of the page without compiling the node that embeds it.
    const build = process.env.TALLY_CONSOLE_PAGE;
    for (const file of build ? ["app.js", "style.css"] : [])
      await context.route(`**/${file}`, (route) => route.fulfill({ path: join(build, file) }));
    user.page = await context.newPage();
    user.errors = [];
    user.page.on("pageerror", (error) => user.errors.push(error));
    user.page.on("console", (line) => /Content Security|Trusted/.test(line.text()) && user.errors.push(line.text()));
    context.on("request", (request) => {
      const { protocol, hostname } = new URL(request.url());
      if (protocol.startsWith("http") && hostname !== "localhost") user.errors.push(`a request to ${request.url()}`);
    });
    user.cdp = await context.newCDPSession(user.page);
    await user.cdp.send("WebAuthn.enable");
    const options = {
      protocol: "ctap2",
      transport: "internal",
      hasResidentKey: true,
      hasUserVerification: true,
      isUserVerified: true,
      ...device,
    };
    user.device = await user.cdp.send("WebAuthn.addVirtualAuthenticator", { options });
    return user;
  }

  press = (name, within = this.page) =>
    within
      .getByRole("button", { name, exact: typeof name === "string" })
      .first()
      .click();
  fillField = (label, text) => this.page.getByLabel(label, { exact: true }).fill(text);
  expand = (title) => this.page.locator("summary", { hasText: title }).click();
  text = () => this.page.locator("main").innerText();

  /** Presses a button that saves a file, and returns the file's path. */
  async download(button) {
    const [file] = await Promise.all([this.page.waitForEvent("download"), this.press(button)]);
    return file.path();
  }

  /** Waits for text to appear. Fails immediately if the console shows an error instead. */
  async expectText(text) {
    const expected = this.page.locator("main").getByText(text).locator("visible=true");
    await expected.or(this.page.locator("[role=status] .bad, [role=alert]")).first().waitFor();
    assert((await expected.count()) > 0, `expected ${text}, but the page shows:\n${await this.text()}`);
  }

  async open(address) {
    // A navigation that changes only the fragment would leave the previous screen in place for a moment.
    if (new URL(this.page.url()).origin === new URL(address).origin) {
      await this.page.evaluate((address) => history.replaceState(null, "", address), address);
      await this.page.reload();
    } else await this.page.goto(address);
    await this.page.locator(LOADED).waitFor();
  }

  /** Waits for the reload that the language button starts. If it failed, Chromium would repeat it at any later time. */
  async switchLanguage(button) {
    await Promise.all([this.page.waitForEvent("load"), this.press(button)]);
    await this.page.locator(LOADED).waitFor();
  }

  /** Shows a screen of the open console as a link does. This is several times as fast as loading the page again. */
  async goTo(screen) {
    await this.page.evaluate((screen) => {
      // Done in one step, so that neither the previous screen nor its refresh can be mistaken for the new one.
      document.querySelector("main").replaceChildren();
      history.replaceState(null, "", `#${screen}`);
      dispatchEvent(new Event("hashchange"));
    }, screen);
    await this.page.locator(LOADED).waitFor();
  }

  /** Logs in to the open console with the passkey, or as the given trial user. */
  async logIn(trial) {
    await this.press(trial ? `Try as ${trial}` : "Log in with a passkey");
    await this.page.locator("#head nav").waitFor({ state: "attached" });
  }

  /** Calls the API from the page. Returns the HTTP status and the response's members. */
  call(name, body = {}) {
    const post = async ([name, body]) => {
      const response = await fetch(`/api/${name}`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(body),
      });
      return { status: response.status, ...(await response.json()) };
    };
    return this.page.evaluate(post, [name, body]);
  }

  /** Pauses or resumes the automatic refresh, which would replace elements under test. Returns the previous state. */
  pauseRefresh(isPaused = true) {
    return this.page.locator("main").evaluate((main, isPaused) => {
      const wasPaused = main.hasAttribute("data-in-use");
      main.toggleAttribute("data-in-use", isPaused);
      return wasPaused;
    }, isPaused);
  }

  /** Runs axe and checks for horizontal overflow in each layout. Saves screenshots in TALLY_SCREENSHOTS, if set. */
  async accessibilityFaults(name, layouts) {
    const [before, all] = [this.page.viewportSize(), []];
    const wasPaused = await this.pauseRefresh();
    if (!(await this.page.evaluate(() => "axe" in window)))
      await this.cdp.send("Runtime.evaluate", { expression: axe.source });
    for (const [width, colorScheme] of layouts) {
      await this.page.setViewportSize({ width, height: before.height });
      await this.page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
      const folder = process.env.TALLY_SCREENSHOTS;
      if (folder)
        await this.page.screenshot({ path: join(folder, `${name}-${width}-${colorScheme}.png`), fullPage: true });
      // In a short window, axe would report whichever control happens to be scrolled under a sticky bar.
      const height = await this.page.evaluate(() => document.documentElement.scrollHeight);
      await this.page.setViewportSize({ width, height: Math.min(height, WINDOW_HEIGHT_MAX) });
      const { violations } = await this.page.evaluate(() =>
        axe.run({ preload: false, resultTypes: ["violations"], rules: { "target-size": { enabled: true } } }),
      );
      const faults = violations.map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`);
      if (await this.page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) faults.push("overflows");
      all.push(...faults.map((fault) => `at ${width}, ${colorScheme}: ${fault}`));
    }
    await this.page.setViewportSize(before);
    await this.page.emulateMedia({ colorScheme: "light" });
    await this.pauseRefresh(wasPaused);
    return all;
  }

  async checkAccessibility(name) {
    const faults = await this.accessibilityFaults(name, LAYOUTS.slice(0, 2));
    assert(faults.length === 0, `${name} ${faults.join("\n")}`);
  }
}
