// Text forms of numbers, sizes, times and messages.

export const number = (value) => value.toLocaleString("en");

export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;

export const rate = (value) => number(value < 10 ? +value.toFixed(1) : Math.round(value));

export const percent = (ratio) => (ratio === null ? "–" : `${(100 * ratio).toFixed(1)}%`);

export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  const value = bytes / 1024 ** power;
  return `${power && value < 100 ? value.toFixed(1) : Math.round(value)} ${units[power]}`;
}

export function duration(milliseconds) {
  if (milliseconds < 1000) return `${Math.round(milliseconds)} ms`;
  const units = [["d", 86_400_000], ["h", 3_600_000], ["min", 60_000]];
  const [name, length] = units.find(([, unit]) => milliseconds >= 2 * unit) ?? ["s", 1000];
  return `${Math.round(milliseconds / length)} ${name}`;
}

export const timeOfDay = (date = new Date()) => date.toLocaleTimeString("en-GB");

/** Returns the time of a write. Its version begins with 48 bits of milliseconds in hexadecimal. */
export const timeOfVersion = (version) => parseInt(version.slice(0, 12), 16);

export const isoTime = (time) => new Date(time).toISOString();

/** Returns a time such as `2026-03-01 09:30:00.250` in the browser's zone. */
export const localTime = (time) =>
  isoTime(time - 60_000 * new Date(time).getTimezoneOffset()).replace("T", " ").slice(0, -1);

/** Control characters other than the tab, and characters that reorder or break a line. */
const invisible = /[\0-\x08\x0a-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

/** Replaces invisible characters by symbols. */
export const visible = (text) =>
  text.replace(invisible, (character) => {
    const code = character.charCodeAt(0);
    if (code < 0x20) return String.fromCharCode(0x2400 + code);
    return `‹U+${code.toString(16).toUpperCase().padStart(4, "0")}›`;
  });

/** Turns a message of the node into a sentence. */
export const sentence = (text) =>
  text.charAt(0).toUpperCase() + text.slice(1) + (text.endsWith(".") ? "" : ".");
