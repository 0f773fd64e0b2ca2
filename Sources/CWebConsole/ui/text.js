// Keys and lines, which are untrusted bytes, and their safe display.
import { h } from "./dom.js";
import { size } from "./format.js";

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
/** Control characters other than the tab, and characters that reorder or break a line. */
const invisible = /[\0-\x08\x0a-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]/g;
const maxMarks = 100;

/** Returns the bytes of a JSON member that is either text or Base64. */
export const bytesOf = (text, base64) =>
  typeof text === "string"
    ? encoder.encode(text)
    : Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));

/** Decodes bytes for display. Invisible characters are replaced by visible symbols. */
export function display(bytes) {
  return decoder.decode(bytes).replace(invisible, (character) => {
    const code = character.charCodeAt(0);
    if (code < 0x20) return String.fromCharCode(0x2400 + code);
    return `‹U+${code.toString(16).toUpperCase().padStart(4, "0")}›`;
  });
}

/** A key, from any object with the member `key` or `key_bytes`. */
export class Key {
  constructor({ key, key_bytes }) {
    this.bytes = bytesOf(key, key_bytes);
    this.name = display(this.bytes);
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
    const split = this.name.lastIndexOf("/", this.name.length - 2) + 1;
    return [h("span.folder", this.name.slice(0, split)), h("wbr"), this.name.slice(split)];
  }
}

/** Moves an offset back to the start of a UTF-8 character. */
function boundary(bytes, offset) {
  const lowest = Math.max(0, offset - 3);
  while (offset > lowest && (bytes[offset] & 0xc0) === 0x80) offset -= 1;
  return offset;
}

/**
 * Returns the nodes of a line with its matches marked. `matches` has ranges of bytes. A line of
 * more than `limit` bytes is cut to that many around its first match.
 */
export function highlight(bytes, matches, limit) {
  const length = bytes.length - (bytes.at(-1) === 0x0d ? 1 : 0);
  const first = matches[0]?.[0] ?? 0;
  const start = boundary(bytes, Math.max(0, Math.min(first - (limit >> 2), length - limit)));
  const end = boundary(bytes, Math.min(length, start + limit));
  const omitted = (bytes) => bytes > 0 && h("span.omitted", `${size(bytes)} omitted`);
  const nodes = [omitted(start)];
  let position = start;
  for (const match of matches.slice(0, maxMarks)) {
    const from = Math.max(position, boundary(bytes, match[0]));
    const to = Math.min(end, boundary(bytes, match[1]));
    if (from >= to) continue;
    nodes.push(display(bytes.subarray(position, from)));
    nodes.push(h("mark", display(bytes.subarray(from, to))));
    position = to;
  }
  return [...nodes, display(bytes.subarray(position, end)), omitted(length - end)];
}
