// Keeps plaintext, card numbers and live tokens out of logs.

const HIDDEN = "[secret]";

/** A value that `console.log`, `JSON.stringify`, `String` and `structuredClone` do not show. */
export class Secret<T> {
  readonly #value: T;

  constructor(value: T) {
    this.#value = value;
  }

  /** Returns the value. Pass it on directly, and keep it out of objects that you log. */
  expose(): T {
    return this.#value;
  }

  toString(): string {
    return HIDDEN;
  }

  toJSON(): string {
    return HIDDEN;
  }

  [Symbol.for("nodejs.util.inspect.custom")](): string {
    return HIDDEN;
  }
}

export const exposed = <T>(value: T | Secret<T>): T => (value instanceof Secret ? value.expose() : value);
