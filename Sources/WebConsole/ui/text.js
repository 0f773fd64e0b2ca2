// Keys and lines, which are untrusted bytes, and their safe display.
import { h } from "./dom.js";
import { size } from "./format.js";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
const maxMarks = 100;
const maxNameLength = 500;

/** Returns the bytes of a JSON member that is either text or Base64. */
export const bytesOf = (text, base64) =>
  typeof text === "string"
    ? encoder.encode(text)
    : Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

export const decode = (bytes) => decoder.decode(bytes);

/** Returns the length of the UTF-8 character that begins with a byte. */
const characterLength = (byte) => Math.max(1, Math.clz32(~(byte << 24)));

/** Like `decode`, but shows the bytes that are not UTF-8 as `\xNN`. */
function readable(bytes) {
  const whole = decode(bytes);
  if (!whole.includes("\ufffd")) return whole;
  let text = "";
  for (let at = 0; at < bytes.length;) {
    const length = characterLength(bytes[at]);
    const character = decode(bytes.subarray(at, at + length));
    const isValid = !character.includes("\ufffd");
    text += isValid ? character : `\\x${bytes[at].toString(16)}`;
    at += isValid ? length : 1;
  }
  return text;
}

/** Leaves out the middle of a long key or prefix. */
export const shorten = (name) => name.length <= maxNameLength ? name
  : `${name.slice(0, maxNameLength / 2)}…${name.slice(-maxNameLength / 2)}`;

/** A key, from any object with the member `key` or `key_bytes`. */
export class Key {
  constructor({ key, key_bytes }) {
    this.bytes = bytesOf(key, key_bytes);
    this.name = shorten(decode(this.bytes));
    /** The parameters that name the key in an address of the console. */
    this.parameters = { key, key_bytes };
    this.id = Key.idOf(this.parameters);
  }

  /** Returns a string that is equal for the records of one key. */
  static idOf({ key, key_bytes }) {
    return typeof key === "string" ? `t${key}` : `b${key_bytes}`;
  }

  /** Returns the name with its last segment emphasised. */
  label() {
    const split = /^(.*[:/](?=.))?/s.exec(this.name)[0].length;
    return [h("span.folder", this.name.slice(0, split)), h("wbr"), this.name.slice(split)];
  }
}

/** Moves an offset back to the start of a UTF-8 character. */
function boundary(bytes, offset) {
  const lowest = Math.max(0, offset - 3);
  let start = offset;
  while (start > lowest && (bytes[start] & 0xc0) === 0x80) start -= 1;
  // In binary data, such a byte may belong to no character.
  return start + characterLength(bytes[start]) > offset ? start : offset;
}

/**
 * The part of a line that is shown. A line of more than `limit` bytes is cut to that many around
 * its first match. `matches` has ranges of bytes. An excerpt does not retain the line.
 */
export class Excerpt {
  /** Texts that are alternately outside and inside a match. */
  parts = [];

  constructor(bytes, matches, limit) {
    const length = bytes.length - (bytes.at(-1) === 0x0d ? 1 : 0);
    const first = matches[0]?.[0] ?? 0;
    const start = boundary(bytes, Math.max(0, Math.min(first - (limit >> 2), length - limit)));
    const end = boundary(bytes, Math.min(length, start + limit));
    let position = start;
    for (const match of matches) {
      const from = Math.max(position, boundary(bytes, match[0]));
      const to = Math.min(end, boundary(bytes, match[1]));
      if (from >= end || this.parts.length === 2 * maxMarks) break;
      if (from >= to) continue;
      const text = readable(bytes.subarray(from, to));
      // Adjacent matches share a mark.
      if (from === position && this.parts.length) this.parts.push(this.parts.pop() + text);
      else this.parts.push(readable(bytes.subarray(position, from)), text);
      position = to;
    }
    this.parts.push(readable(bytes.subarray(position, end)));
    [this.before, this.after] = [start, length - end];
  }

  nodes() {
    const omitted = (bytes) => bytes > 0 && h("span.omitted", `${size(bytes)} omitted`);
    const parts = this.parts.map((text, index) => (index % 2 ? h("mark", text) : text));
    return [omitted(this.before), parts, omitted(this.after)];
  }
}
