// The document view: one page of a value as lines or as a hex dump, with its metadata.
import { encode, getJSON } from "./api.js";
import { badge, emptyState, errorNotice, fill, h, notice, setTitle } from "./dom.js";
import { duration, localTime, number, sentence, size, timeOfVersion, visible } from "./format.js";
import { formatted } from "./json.js";
import { addressOf, isSearch, readQuery } from "./query.js";
import { Excerpt, Key, decode } from "./text.js";
import * as value from "./value.js";

const maxLineBytes = 64 << 10;
const maxJSONBytes = 256 << 10;
/** The lines that a page shows before the line that the address names. */
const leadingLines = 100;
const maxMarkingTime = 5000;
const maxRelocatedMatches = 1000;

const fact = (name, ...content) => h("div", h("dt", name), h("dd", content));
const equal = (a, b) => a.length === b.length && a.every((byte, index) => byte === b[index]);

/** Returns the places of a hit's first matches in another spelling of its line. */
function relocated(hit, bytes) {
  const decoder = new TextDecoder("latin1");
  const [source, text] = [decoder.decode(hit.bytes), decoder.decode(bytes)];
  let next = 0;
  return hit.matches.slice(0, maxRelocatedMatches).flatMap(([from, to]) => {
    const start = text.indexOf(source.slice(from, to), next);
    return start < 0 ? [] : [[start, next = start + to - from]];
  });
}

/** Returns the excerpt of some lines without their line feeds. */
function joined(lines) {
  const text = new Uint8Array(lines.reduce((sum, { bytes }) => sum + bytes.length, 0));
  let end = 0;
  const ranges = lines.flatMap(({ bytes, matches = [] }) => {
    const start = end;
    text.set(bytes, start);
    end += bytes.length;
    return matches.map(([from, to]) => [start + from, start + to]);
  });
  return new Excerpt(text, ranges, maxJSONBytes);
}

function hexRow(bytes, offset) {
  const hex = (n, width) => n.toString(16).padStart(width, "0");
  const pairs = Array.from(bytes, (byte) => hex(byte, 2)).join(" ").padEnd(47);
  const text = String.fromCharCode(...bytes.map((n) => (n >= 0x20 && n < 0x7f ? n : 0x2e)));
  return h(".line", h("span.number", hex(offset, 8)), h("code", `${pairs}  ${text}`));
}

class DocumentView {
  facts = h("dl.facts");
  actions = h(".actions");
  body = h("div");

  constructor(root, parameters, signal) {
    const integer = (name) => {
      const given = Number(parameters.get(name) ?? NaN);
      return Number.isSafeInteger(given) && given >= 0 ? given : null;
    };
    this.key = new Key({ key: parameters.get("key"), key_bytes: parameters.get("key_bytes") });
    this.query = readQuery(parameters);
    /** The match to show, as a line number and a byte offset, and the start of the page. */
    this.target = { line: integer("line"), offset: integer("offset") };
    this.from = integer("from");
    this.signal = signal;
    setTitle(this.key.name);
    const back = h("a.back", { href: addressOf(this.query) },
      isSearch(this.query) ? "Results" : "Keys");
    fill(root, back, h(".title", h("h1.key", this.key.label()), this.actions), this.facts,
      this.body);
  }

  async load() {
    try {
      const head = await value.readBytes(this.key, 0, this.signal);
      const { canDecode, encodings, problem } =
        this.query.target === "raw" ? {} : await value.readEncodings(this.key, this.signal);
      /** Whether the view shows the decoded text instead of the stored bytes. */
      this.decodes = Boolean(canDecode && (encodings || head.collection));
      this.showFacts(head);
      if (encodings) this.showEncodings(encodings);
      this.showOwners();
      this.showNeighbours(timeOfVersion(head.version));
      if (head.size === 0) fill(this.body, emptyState("Empty value", "The value has no bytes."));
      else if (!this.decodes && head.bytes?.includes(0)) await this.showBytes(head);
      else await this.showLines(head);
      if (problem) this.body.prepend(notice("warning", "Not decoded in full.", sentence(problem)));
      const target = this.body.querySelector(":is(.target, .json) mark")
        ?? this.body.querySelector(".target");
      const isBelow = target?.getBoundingClientRect().top > 0.9 * innerHeight;
      if (isBelow) target.scrollIntoView({ block: "center" });
    } catch (error) {
      const absent = emptyState("No such key", "It may have been deleted, or have expired.");
      fill(this.body, error.status === 404 ? absent : errorNotice(error, () => this.load()));
    }
  }

  showFacts({ collection, type, size: bytes, version, ttl, mayBeStale }) {
    fill(this.facts,
      fact("Type", type),
      fact("Size", size(bytes)),
      fact("Written", localTime(timeOfVersion(version))),
      fact("Expires", ttl === null ? "never" : `in ${duration(ttl)}`),
      fact("Version", h("code", version), mayBeStale && [" ", badge("warning", "May be stale")]));
    fill(this.actions,
      !collection && h("button", { type: "button", onclick: () => this.download() }, "Download"));
  }

  showEncodings(encodings) {
    const href = addressOf({ ...this.query, target: "raw" }, this.key.parameters);
    this.facts.append(fact("Encodings", encodings));
    this.actions.prepend(h("a.button", { href }, "Stored bytes"));
  }

  async showNeighbours(time) {
    const links = ["Older record", "Newer record"].map((text) => h("a.button", text));
    this.actions.append(...links);
    try {
      const found = await value.readNeighbours(this.key, time, this.query, this.signal);
      for (const [index, record] of found.entries()) {
        if (record) links[index].href = addressOf(this.query, new Key(record).parameters);
      }
    } catch (error) {
      this.facts.append(fact("Neighbours", error.message));
    }
  }

  async showOwners() {
    const owners = h("dd.owners");
    this.facts.append(h("div", h("dt", "Owners"), owners));
    try {
      const placement = await getJSON(`explain/${encode(this.key.bytes)}`, this.signal);
      fill(owners, placement.owners.map(({ name, state }) =>
        state === "alive" ? badge("good", name) : badge("bad", `${name}: ${state}`)));
      owners.parentNode.before(fact("Partition", placement.partition));
    } catch (error) {
      fill(owners, error.status === 403 ? "not permitted" : error.message);
    }
  }

  async download() {
    try {
      const response = await value.requestValue(this.key, {}, { signal: this.signal });
      // With this type, the browser can only save the value, and never shows it as a page.
      const file = new Blob([await response.arrayBuffer()], { type: "application/octet-stream" });
      const href = URL.createObjectURL(file);
      h("a", { href, download: visible(this.key.name).split("/").at(-1) || "value" }).click();
      setTimeout(() => URL.revokeObjectURL(href), 10_000);
    } catch (error) {
      this.body.prepend(errorNotice(error));
    }
  }

  /** Shows rows in a card. `earlier` and `later` are the starts of the adjacent pages, or null. */
  showPage(caption, rows, earlier, later, ...notices) {
    const link = (text, from) => from !== null && h("a.button", {
      href: addressOf(this.query, { ...this.key.parameters, ...this.target, from }),
    }, text);
    const header = h("header", h("span.key", this.key.name.split("/").at(-1)),
      h("span.note", caption), link("Previous", earlier), link("Next", later));
    fill(this.body, notices, h(".card.document", header, rows));
  }

  async showBytes(head) {
    const { bytesPerPage } = value;
    const wanted = Math.min(this.from ?? this.target.offset ?? 0, head.size - 1);
    const start = wanted - (wanted % bytesPerPage);
    const { bytes } = start ? await value.readBytes(this.key, start, this.signal) : head;
    const rows = [];
    for (let at = 0; at < bytes.length; at += 16) {
      rows.push(hexRow(bytes.subarray(at, at + 16), start + at));
    }
    if (this.target.offset !== null) {
      rows[Math.floor((this.target.offset - start) / 16)]?.classList.add("target");
    }
    const end = start + bytes.length;
    const strings = decode(bytes).match(/[^\p{C}\ufffd]{3,}/gu)?.map((text) => h("code", text));
    this.showPage(`Binary value, bytes ${number(start)}–${number(end - 1)}`,
      h(".binary", h(".lines.hex", { tabindex: 0 }, rows),
        strings && h(".strings", h("h2.note", "Text in these bytes"), strings)),
      start ? start - bytesPerPage : null, end < head.size ? end : null);
  }

  async showLines({ collection }) {
    const { key, query, signal, target, decodes } = this;
    const read = (first) => collection && !decodes
      ? value.readElements(key, first, query, signal)
      : value.readLines(key, first, decodes, signal);
    let first = Math.max(1, this.from ?? (target.line ?? 0) - leadingLines);
    let page = await read(first);
    // Long lines can fill the page before it reaches the match.
    if (this.from === null && page.hasMore && first + page.lines.length <= target.line) {
      page = await read(first = target.line);
    }
    const { lines, total, hasMore } = page;
    const last = first + lines.length - 1;
    const isObject = decodes && collection === "hash";
    const warning = await this.markMatches(lines, first, last, isObject);
    const json = (total === 1 || isObject) && lines.length === total && formatted(joined(lines));
    if (json) return this.showPage("Formatted JSON", h("code.json", json), null, null, warning);
    const rows = lines.map(({ number: line, bytes, matches = [], isPartial }) =>
      h(`.line.${line === target.line ? "target" : ""}`, h("span.number", line),
        h("code", new Excerpt(bytes, matches, maxLineBytes).nodes(),
          isPartial && h("span.omitted", "and more"))));
    const caption = !lines.length ? `The document has no line ${number(first)}`
      : `${collection ? "Elements" : "Lines"} ${number(first)}–${number(last)}`
        + (total ? ` of ${number(total)}` : "");
    this.showPage(caption, h(".lines", rows),
      first > 1 ? Math.max(1, first - value.linesPerPage) : null, hasMore ? last + 1 : null,
      warning);
  }

  /** Adds the matches of the query to the lines. Returns a notice if the search fails. */
  async markMatches(lines, first, last, isObject) {
    if (!this.query.q || !lines.length || !["", "raw"].includes(this.query.target)) return null;
    // The grep also returns all matches before this page, and those can be millions.
    const deadline = AbortSignal.timeout(maxMarkingTime);
    try {
      const limited = AbortSignal.any([this.signal, deadline]);
      for await (const match of value.readMatches(this.key, this.query, first, last, limited)) {
        const line = lines.find(({ number }) => number === match.number);
        if (!line) continue;
        // The value may have changed between the two requests. A hit may lack JSON escapes, or
        // have the base64 that the line shows as a document.
        const has = (encoding) => match.encodings?.includes(encoding);
        const isUnescaped = has("json-escapes") && !has("base64") && !isObject;
        if (line.isPartial || isUnescaped || equal(line.bytes, match.bytes)) {
          Object.assign(line, match, { isPartial: false });
        } else {
          line.matches = relocated(match, line.bytes);
        }
      }
      return null;
    } catch (error) {
      const cause = deadline.aborted ? "the search took too long" : error.message;
      return notice("warning", "Some matches may not be marked.", sentence(cause));
    }
  }
}

export function showDocument(root, parameters, signal) {
  const base64 = /^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$/;
  if (!base64.test(parameters.get("key_bytes") ?? "")) {
    fill(root, emptyState("Invalid address", "The key in this address is not Base64."));
  } else if ([".", ".."].includes(parameters.get("key"))) {
    fill(root, emptyState("This key cannot be shown", "Browsers remove . and .. from a path."));
  } else {
    new DocumentView(root, parameters, signal).load();
  }
}
