// Reads and formats what customers enter. These functions remove only separators. Any other character stays in its
// field and makes it invalid, because dropping it could leave a valid value that the customer did not mean.

/** @typedef {{start: number, end: number}} Range Both ends are included. */
/** @typedef {{prefixes: Range, lengths: Range, brand: string, cvv: Range}} BrandRange A row of the node's table. */

/** Spaces, dashes and dots. A Japanese keyboard has the last two in place of a dash and a dot. */
const SEPARATORS = /[\s\p{Pd}\u2212.．ー。]+/gu;

/** A whole card number and further digits, such as a security code that was copied along with it. */
const TRAILING_DIGITS = /^(\d{13,}|\d{4} \d{6} \d{4,5}) \d{2}/;

/** The spellings of an expiry date that have only one meaning. "123" could still become "1230". */
const EXPIRY_SPELLINGS = [
  /^(?<month>\d\d?) (20)?(?<year>\d\d)$/,
  /^(?<month>0\d|1[0-2]|[2-9]|1(?=[3-9]))(20)?(?<year>\d\d)$/,
  /^20(?<year>\d\d) (?<month>\d\d?)( [0-3]?\d)?$/,
  /^20(?<year>\d\d)(?<month>\d\d)$/,
];

/**
 * The lengths of the brands whose numbers are well known. The node's table has only the shortest and the longest.
 * @type {Record<string, number[]>}
 */
const ISSUED_LENGTHS = { visa: [13, 16, 18, 19], mastercard: [16], amex: [15] };

/** @type {(range: Range, value: number) => boolean} */
export const isWithin = ({ start, end }, value) => start <= value && value <= end;

/**
 * Converts Arabic, Persian, Thai and full-width digits, removes invisible characters, and turns separators into spaces.
 * @param {string} value
 */
function normalize(value) {
  const ascii = value.replace(/[\u0660-\u0669\u06f0-\u06f9๐-๙０-９]/g, (digit) => `${digit.charCodeAt(0) % 16}`);
  return ascii
    .replace(/\p{Cf}/gu, "")
    .replace(SEPARATORS, " ")
    .trim();
}

/** @param {string} value */
export const compact = (value) => normalize(value).replaceAll(" ", "");

/**
 * Returns the digits of a card number, or "".
 * @param {string} value
 */
export function readNumber(value) {
  const number = compact(value);
  if (!/^[1-9]\d{11,18}$/.test(number) || TRAILING_DIGITS.test(normalize(value))) return "";
  const terms = [...number].reverse().map((digit, index) => Number(digit) * (1 + (index % 2)));
  return terms.reduce((sum, term) => sum + (term > 9 ? term - 9 : term), 0) % 10 === 0 ? number : "";
}

/** @param {string} value */
export function formatNumber(value) {
  const number = compact(value);
  if (/\D/.test(number) || TRAILING_DIGITS.test(normalize(value))) return value;
  const groups = /^3[47]\d{0,13}$/.test(number) ? /^(.{0,4})(.{0,6})/ : /(.{0,4})(.{0,4})/g;
  return number.replace(groups, "$1 $2 ").trim();
}

/**
 * Returns an expiry date as YYYY-MM, or "". The collector checks that it has not passed, by a reliable clock.
 * @param {string} value
 */
export function readExpiry(value) {
  const text = normalize(value.replace(/[/／・,年月日]/g, " "));
  const { month = "", year } = EXPIRY_SPELLINGS.map((spelling) => spelling.exec(text)).find(Boolean)?.groups ?? {};
  return Number(month) >= 1 && Number(month) <= 12 ? `20${year}-${month.padStart(2, "0")}` : "";
}

/**
 * Keeps a slash between a month of two digits and its year. Other spellings are clear only when they are complete.
 * @param {string} value
 */
export const formatExpiry = (value) =>
  value.replace(/^(0[1-9]|1[0-2]) \/ $/, "$1").replace(/^(0[1-9]|1[0-2])(?=\d)/, "$1 / ");

/** @type {(table: BrandRange[], number: string) => BrandRange[]} */
const rowsOfPrefix = (table, number) => table.filter(({ prefixes }) => isWithin(prefixes, Number(number.slice(0, 6))));

/**
 * Finds a number's brand as the node does. A number that is still being typed may be too short for it.
 * @type {(table: BrandRange[], number: string, isComplete: boolean) => BrandRange | undefined}
 */
export function findBrand(table, number, isComplete) {
  /** @param {BrandRange} row */
  const width = ({ prefixes }) => prefixes.end - prefixes.start;
  const [row] = rowsOfPrefix(table, number).sort((a, b) => width(a) - width(b));
  if (!row || number.length > row.lengths.end) return undefined;
  return isComplete && number.length < row.lengths.start ? undefined : row;
}

/**
 * Whether a number begins like a brand that never has its length. One in ten numbers with a missing or doubled digit
 * still has a valid check digit.
 * @type {(table: BrandRange[], number: string) => boolean}
 */
export function hasWrongLength(table, number) {
  // Another brand can own a part of the range.
  const own = findBrand(table, number, true);
  const rows = own ? [own] : rowsOfPrefix(table, number);
  return rows.some(({ brand }) => ISSUED_LENGTHS[brand]?.includes(number.length) === false);
}
