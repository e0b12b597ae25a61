// Chromium, with a virtual authenticator for each person.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import axe from "axe-core";
import { chromium } from "playwright-core";

export function launch() {
  const places = ["chromium", "chromium-browser"].flatMap((name) =>
    process.env.PATH.split(delimiter).map((dir) => join(dir, name)),
  );
  const executablePath = process.env.TALLY_CHROMIUM ?? places.find(existsSync);
  assert(executablePath, "chromium is missing; install it with `xtask/scripts/setup` (apt-get install chromium)");
  return chromium.launch({
    executablePath,
    timeout: 180_000,
    args: ["--disable-background-networking", "--disable-quic"],
  });
}

export class Person {
  /** A browser of one's own; `device` are options of its authenticator. */
  static async with(browser, device = {}) {
    const person = new Person();
    const context = await browser.newContext({
      locale: "en-GB",
      timezoneId: "UTC",
      viewport: { width: 1100, height: 760 },
    });
    context.setDefaultTimeout(120_000);
    person.page = await context.newPage();
    person.faults = [];
    person.page.on("pageerror", (error) => person.faults.push(error));
    person.page.on(
      "console",
      (line) => /Content Security|Trusted/.test(line.text()) && person.faults.push(line.text()),
    );
    person.protocol = await context.newCDPSession(person.page);
    await person.protocol.send("WebAuthn.enable");
    const options = {
      protocol: "ctap2",
      transport: "internal",
      hasResidentKey: true,
      hasUserVerification: true,
      isUserVerified: true,
      ...device,
    };
    person.device = await person.protocol.send("WebAuthn.addVirtualAuthenticator", { options });
    return person;
  }

  press = (name, within = this.page) =>
    within
      .getByRole("button", { name, exact: typeof name === "string" })
      .first()
      .click();
  write = (label, text) => this.page.getByLabel(label, { exact: true }).fill(text);
  unfold = (title) => this.page.locator("summary", { hasText: title }).click();
  text = () => this.page.locator("main").innerText();

  /** Waits for a text; fails at once if the page tells of a fault instead. */
  async sees(text) {
    const wanted = this.page.locator("main").getByText(text).locator("visible=true");
    await wanted.or(this.page.locator("[role=status] .bad, [role=alert]")).first().waitFor();
    assert((await wanted.count()) > 0, `wanted ${text}, and the page has:\n${await this.text()}`);
  }

  async open(address) {
    await this.page.goto("about:blank");
    await this.page.goto(address);
    await this.page.locator("h1").waitFor();
  }

  /** Logs in at the page that is open, with the device or on trial. */
  async logIn(trial) {
    await this.press(trial ? `Try as ${trial}` : "Log in with a passkey");
    await this.page.locator("nav").waitFor();
  }

  /** A call as the page makes it; gives status and answer. */
  call(name, body = {}) {
    const post = async ([name, body]) => {
      const answer = await fetch(`/api/${name}`, {
        method: "POST",
        headers: { "content-type": "application/json" },
        body: JSON.stringify(body),
      });
      return { status: answer.status, ...(await answer.json()) };
    };
    return this.page.evaluate(post, [name, body]);
  }

  /** Axe, and no sideways scrolling: wide and light, narrow and dark. TALLY_SCREENSHOTS names a folder for pictures. */
  async examine(name) {
    await this.protocol.send("Runtime.evaluate", { expression: axe.source });
    for (const [width, colorScheme] of [
      [375, "dark"],
      [1100, "light"],
    ]) {
      await this.page.setViewportSize({ width, height: 760 });
      await this.page.emulateMedia({ colorScheme });
      const { violations } = await this.page.evaluate(() =>
        axe.run({ preload: false, resultTypes: ["violations"], rules: { "target-size": { enabled: true } } }),
      );
      assert.deepEqual(
        violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`),
        [],
        `${name} at ${width}`,
      );
      assert(
        await this.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth),
        `${name} is wider than ${width}`,
      );
      const folder = process.env.TALLY_SCREENSHOTS;
      if (folder) await this.page.screenshot({ path: join(folder, `${name}-${width}.png`), fullPage: true });
    }
  }
}
