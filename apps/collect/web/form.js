// The card form. Card data goes only to the collector. The shop's page learns the focus, the validity, the brand and
// the result.

import {
  compact,
  findBrand,
  formatExpiry,
  formatNumber,
  hasWrongLength,
  isWithin,
  readExpiry,
  readNumber,
} from "./input.js";

/** @typedef {"number" | "expiry" | "cvv" | "holder"} Field */
/** @typedef {{token: string, brand: string, last4: string, expiry: string, return_url?: string}} Card */
/** @typedef {{error: string, detail?: string}} Failure */
/**
 * @typedef {object} Terms What the collector says about the ticket.
 * @property {Record<Field, "required" | "optional" | "none">} fields
 * @property {import("./input.js").BrandRange[]} brands
 * @property {Card | null} saved
 * @property {number} holder_max_bytes
 * @property {number} expires_in_ms
 */

/** Longer than the collector's own limit for one submission. */
const TIMEOUT_MS = 60_000;

/** The errors after which this ticket cannot succeed. */
const FINAL_ERRORS = ["invalid_ticket", "ticket_expired", "ticket_used", "card_refused"];

/** @type {Field[]} */
const FIELDS = ["number", "expiry", "cvv", "holder"];

/** @param {string} selector */
const element = (selector) => /** @type {HTMLElement} */ (document.querySelector(selector));
/** @param {Field} field */
const input = (field) => /** @type {HTMLInputElement} */ (element(`#${field}`));

const texts = /** @type {HTMLTemplateElement} */ (element("#texts")).content;
const fieldset = /** @type {HTMLFieldSetElement} */ (element("fieldset"));
const { mode, origins = "" } = document.documentElement.dataset;

let ticket = "";
let nonce = "";
let shopOrigin = "";
let lastReport = "";
let isSending = false;
/** Whether the shop's page validates its own fields first. A copy of embed.js from 0.3.0 does not. */
let shopStartsSubmissions = false;
/** @type {Terms | undefined} */
let terms;
/** @type {Card | Failure | undefined} The ticket's final result, which further submissions repeat. */
let outcome;

/** @param {string} name */
const text = (name) => texts.getElementById(name)?.textContent ?? "";

/** @param {boolean} isComplete */
function brandRange(isComplete) {
  const { brands = [], saved } = terms ?? {};
  if (saved) return brands.find(({ brand }) => brand === saved.brand);
  return findBrand(brands, compact(input("number").value), isComplete);
}

/** @type {Record<Field, (value: string) => string>} Each returns the value to send, or "". */
const READERS = {
  number: readNumber,
  expiry: readExpiry,
  cvv: (value) => (/^\d{3,4}$/.test(compact(value)) ? compact(value) : ""),
  holder: (value) => value.trim(),
};

/** @param {Field} field */
const read = (field) => (input(field).disabled ? "" : READERS[field](input(field).value));

/**
 * Returns the name of the text that says what is wrong with a field, or "".
 * @param {Field} field
 */
function problem(field) {
  const { disabled, required, value } = input(field);
  if (!terms || disabled || (!required && value.trim() === "")) return "";
  const bytes = new TextEncoder().encode(read(field)).length;
  const range = brandRange(true);
  if (bytes === 0) return `invalid_${field}`;
  if (field === "number" && hasWrongLength(terms.brands, read(field))) return "invalid_number";
  if (field === "cvv" && range && !isWithin(range.cvv, bytes)) return "cvv_too_long";
  return field === "holder" && bytes > terms.holder_max_bytes ? "holder_too_long" : "";
}

/** @type {Partial<Record<Field, (value: string) => string>>} */
const FORMATS = { number: formatNumber, expiry: formatExpiry };

/**
 * Groups the digits, and keeps the caret behind the same digit.
 * @param {Field} field
 */
function format(field) {
  const box = input(field);
  const formatted = FORMATS[field]?.(box.value) ?? box.value;
  if (formatted === box.value) return;
  const following = compact(box.value.slice(box.selectionStart ?? 0)).replace(/\D/g, "").length;
  const caret = formatted.search(new RegExp(`(\\D*\\d){${following}}$`));
  box.value = formatted;
  box.setSelectionRange(caret, caret);
}

/**
 * @param {Field} field
 * @param {string} error The name of a text, or "" to clear the error.
 */
function mark(field, error) {
  input(field).setAttribute("aria-invalid", `${error !== ""}`);
  element(`#${field}-error`).textContent = error && (text(error) || text(`invalid_${field}`));
}

/** @param {Record<string, unknown>} message */
function tellShop(message) {
  if (shopOrigin) parent.postMessage(message, shopOrigin);
}

const reportHeight = () =>
  tellShop({ type: "resize", height: Math.ceil(document.body.getBoundingClientRect().height) });

/** Reports only changes, because a message for each key would disclose the timing and number of keystrokes. */
function reportState() {
  if (outcome) return;
  const focus = FIELDS.find((field) => document.hasFocus() && input(field) === document.activeElement) ?? null;
  const brand = brandRange(focus !== "number")?.brand;
  const state = { type: "change", focus, valid: !FIELDS.some(problem), brand: brand ?? "unknown" };
  element("#brand").textContent = brand?.toUpperCase() ?? "";
  if (JSON.stringify(state) !== lastReport) tellShop(state);
  lastReport = JSON.stringify(state);
}

/** @type {<T>(path: string, body: object) => Promise<T | Failure>} */
async function post(path, body) {
  setSending(true);
  try {
    const response = await fetch(path, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: JSON.stringify({ ticket, redirect: mode === "page", ...body }),
      credentials: "omit",
      redirect: "error",
      signal: AbortSignal.timeout?.(TIMEOUT_MS),
    });
    const result = await response.json();
    return response.ok || text(result.error) ? result : { error: "unavailable", detail: result.detail };
  } catch {
    return { error: "unavailable" };
  } finally {
    setSending(false);
  }
}

/**
 * Removes the card from the page, which may stay open or be restored from the browser's history. The fields stay
 * locked, so they never show another card than the token's.
 * @param {Card | Failure} result
 */
function close(result) {
  outcome = result;
  for (const field of FIELDS) {
    input(field).value = "";
    mark(field, "");
  }
  element("#brand").textContent = "";
  fieldset.disabled = true;
  element("button").toggleAttribute("disabled", "error" in result || !shopStartsSubmissions);
  element("#restart").hidden = mode === "page" ? "token" in result || history.length === 1 : !shopStartsSubmissions;
}

/** @param {Failure} failure */
function fail({ error, detail }) {
  const field = error === "brand_not_accepted" ? "number" : FIELDS.find((name) => error.split("_").includes(name));
  if (field) {
    mark(field, error);
    input(field).focus();
    tellShop({ type: "invalid", error, field });
    return;
  }
  element("#problem").textContent = text(error);
  if (FINAL_ERRORS.includes(error)) close({ error, detail });
  tellShop({ type: "error", error, detail });
}

/** @param {Card} card */
function succeed({ token, brand, last4, expiry, return_url }) {
  const card = { token, brand, last4, expiry };
  close(card);
  input("number").value = `•••• ${last4}`;
  element("#status").textContent = text("done");
  tellShop({ type: "token", ...card });
  if (mode === "page" && return_url) {
    const target = new URL(return_url);
    for (const [name, value] of Object.entries(card)) target.searchParams.set(name, value);
    location.replace(target);
  }
}

/** @param {boolean} sending */
function setSending(sending) {
  isSending = sending;
  for (const field of FIELDS) input(field).readOnly = sending;
  // A disabled button would lose the keyboard focus.
  element("button").setAttribute("aria-disabled", `${sending}`);
  element("#status").textContent = sending && terms ? text("sending") : "";
  element("#problem").textContent = "";
}

/** Reads the fields anew, because some password managers fill them in without an event. */
async function submit() {
  if (isSending || !nonce) return;
  if (outcome) return "error" in outcome ? fail(outcome) : succeed(outcome);
  if (!terms) return checkTicket();
  for (const field of FIELDS) mark(field, problem(field));
  const error = FIELDS.map(problem).find(Boolean);
  if (error) return fail({ error });
  const card = Object.fromEntries(FIELDS.filter(read).map((field) => [field, read(field)]));
  /** @type {Card | Failure} */
  const result = await post("cards", { nonce, ...card });
  return "error" in result ? fail(result) : succeed(result);
}

/** Unlocks the fields that the ticket asks for, if the collector accepts it. */
async function checkTicket() {
  /** @type {Terms | Failure} */
  const result = await post("ticket", {});
  if ("error" in result) return fail(result);
  terms = result;
  for (const field of FIELDS) {
    input(field).required = terms.fields[field] === "required";
    input(field).disabled = terms.fields[field] === "none";
    input(field).parentElement?.toggleAttribute("hidden", input(field).disabled);
    if (terms.fields[field] === "optional") input(field).placeholder = text("optional");
  }
  if (terms.saved) element("[for=cvv]").append(` (•••• ${terms.saved.last4})`);
  fieldset.disabled = false;
  setTimeout(() => {
    if (!outcome && !isSending) fail({ error: "ticket_expired" });
  }, terms.expires_in_ms);
  tellShop({ type: "ready", title: document.title });
}

/** @param {string} given */
function start(given) {
  ticket = given;
  // The nonce stays the same for this ticket, so that a repeated submission gets the same token.
  nonce = [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  checkTicket();
}

for (const field of FIELDS) {
  /** @param {Event} event */
  const edited = (event) => {
    if (event instanceof InputEvent && event.isComposing) return;
    format(field);
    if (!problem(field)) mark(field, "");
    reportState();
  };
  for (const type of ["input", "change", "compositionend"]) input(field).addEventListener(type, edited);
  input(field).addEventListener("focus", reportState);
  input(field).addEventListener("blur", ({ relatedTarget }) => {
    // A new message would move the button away from under the pointer. Submitting checks all fields anyway.
    const isSubmitting = relatedTarget === element("button");
    if (!isSubmitting && !outcome && input(field).value && problem(field)) mark(field, problem(field));
    // Show the customer how the date was read.
    if (field === "expiry" && read(field)) input(field).value = read(field).replace(/^20(..)-(..)$/, "$2 / $1");
    if (!(relatedTarget instanceof HTMLInputElement)) reportState();
  });
}
element("form").addEventListener("submit", (event) => {
  event.preventDefault();
  if (shopStartsSubmissions) tellShop({ type: "submit" });
  else submit();
});
element("button").addEventListener("click", (event) => {
  const isDoubleClick = event.detail > 1;
  if (isDoubleClick) event.preventDefault();
});
element("#restart").textContent ||= "Start again";
element("#restart").addEventListener("click", (event) => {
  event.preventDefault();
  if (mode === "page") history.back();
  else tellShop({ type: "restart" });
});

if (mode === "page") {
  // Browsers send a fragment neither to servers nor in `Referer`. Remove it from the address bar too.
  const given = location.hash.slice(1);
  history.replaceState(null, "", location.pathname + location.search);
  start(given);
} else {
  addEventListener("message", ({ source, origin, data }) => {
    if (source !== parent || !origins.split(" ").includes(origin)) return;
    if (data?.type === "submit") submit();
    // Only the first ticket counts. A later one could give a card that is being typed to another customer.
    if (shopOrigin || data?.type !== "ticket") return;
    shopOrigin = origin;
    shopStartsSubmissions = data.startsSubmissions === true;
    element("button").hidden = data.button === "none";
    start(`${data.ticket}`);
    reportHeight();
    new ResizeObserver(reportHeight).observe(document.body);
  });
}
