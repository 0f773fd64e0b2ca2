// The matches that are written while the page is open, newest first (docs/guides/changes.md).
import { disconnected, pause, records, untilVisible } from "./api.js";
import { badge, errorNotice, fill, h, notice, patch } from "./dom.js";
import { count, localTime, number, timeOfDay, timeOfVersion } from "./format.js";
import { grepPath } from "./query.js";
import { documentCard, hitOf } from "./results.js";
import { Key } from "./text.js";

const maxDocuments = 50;
/** The matching lines that are shown of each document. */
const maxLines = 10;
const maxNotices = 3;
const drawDelay = 100;
/** The node sends a checkpoint about every second, so this much silence means a lost connection. */
const maxSilence = 10_000;

const gapReasons = {
  trimmed: "this page fell too far behind, or was paused for too long",
  lost: "their owners restarted or left",
  unsearched: "some documents could not be searched",
};

/** The latest matching documents. It draws at most ten times a second, however fast they come. */
class LiveList {
  state = h("span", { role: "status" });
  tally = h("span");
  notices = h("div", { role: "alert" });
  cards = h("div");
  /** The documents to show by key, oldest first. A new version replaces the earlier one. */
  documents = new Map();
  total = 0;

  constructor(root, query) {
    this.query = query;
    fill(root, h(".summary", this.state, this.tally), this.notices, this.cards);
    this.draw();
  }

  setState(tone, text, detail) {
    patch(this.state, badge(tone, text), detail && h("span.detail", detail));
  }

  warn(title, text) {
    this.notices.prepend(notice("warning", `${timeOfDay()}: ${title}`, text));
    this.notices.children[maxNotices]?.remove();
  }

  add(record) {
    const { version, line } = record;
    const id = Key.idOf(record);
    let entry = this.documents.get(id);
    if (!entry || entry.version < version) {
      entry = { key: new Key(record), version, hits: [], matches: 0 };
      this.documents.delete(id);
      this.documents.set(id, entry);
      const [oldest] = this.documents.keys();
      if (this.documents.size > maxDocuments) this.documents.delete(oldest);
      this.total += 1;
    }
    // The lines after the last checkpoint come again after a reconnection.
    if (version < entry.version || line <= entry.hits.at(-1)?.line) return;
    if (record.type === "match") entry.matches += 1;
    if (entry.matches <= maxLines) entry.hits.push(hitOf(record));
    entry.card = null;
    this.timer ??= setTimeout(() => this.draw(), drawDelay);
  }

  draw() {
    this.timer = null;
    const cards = [...this.documents.values()].map((entry) => {
      const extent = entry.matches > maxLines && `first ${maxLines} lines · `;
      const note = [extent, localTime(timeOfVersion(entry.version))];
      return (entry.card ??= documentCard(entry.key, entry.hits, this.query, note));
    });
    // Cards that stay are not touched, so they keep the focus and the selection.
    for (const card of [...this.cards.children]) if (!cards.includes(card)) card.remove();
    for (const card of cards) if (!card.parentNode) this.cards.prepend(card);
    const shown = cards.length < this.total ? `; the latest ${cards.length} are shown` : "";
    fill(this.tally, this.total ? count(this.total, "matching write") + shown : "No new matches");
  }

  /** Handles a record of the feed. */
  take(record) {
    if (record.type === "match" || record.type === "context") return this.add(record);
    if (record.type === "gap") {
      const cause = gapReasons[record.reason] ?? record.reason;
      this.warn("matches may be missing.",
        `Changes of ${count(record.partitions, "partition")} were skipped: ${cause}.`);
    } else if (record.type === "flush") {
      this.warn("keys were flushed.", "Documents that are shown may no longer exist.");
    } else if (record.type === "checkpoint") {
      const missing = record.missing_partitions;
      if (!missing) return this.setState("good.pulse", "Following");
      this.setState("warning", "Delayed", `${number(missing)} partitions are unreachable`);
    }
  }
}

/** Whether to reconnect. A stream that ended has the status 0; a lasting cause then gets a 4xx. */
const isTemporary = (error) => [0, 408, 429, 502, 503, 504].includes(error.status);

/**
 * Yields the records of one connection. Throws when it ends or falls silent, and returns at a
 * checkpoint while the tab is hidden. A browser opens at most six connections to a node, so
 * streams of hidden tabs would block the requests of the visible one.
 */
async function* connection(path, signal) {
  const silent = new AbortController();
  let heard = performance.now();
  const watchdog = setInterval(() => {
    if (performance.now() - heard > maxSilence) silent.abort(disconnected());
  }, 1000);
  try {
    for await (const record of records(path, AbortSignal.any([signal, silent.signal]))) {
      heard = performance.now();
      yield record;
      if (document.hidden && record.type === "checkpoint") return;
    }
    throw disconnected();
  } finally {
    clearInterval(watchdog);
  }
}

/**
 * Follows a query until the signal is aborted, and resumes from its cursor after a failure. Calls
 * `onStart` when the feed has begun, and also after a first attempt that fails.
 */
export async function follow(root, query, onStart, signal) {
  const list = new LiveList(root, query);
  list.setState("neutral", "Connecting");
  let [cursor, failures] = [null, 0];
  while (!signal.aborted) {
    try {
      const path = grepPath({ ...query, from: "", to: "", time: "" },
        { follow: true, cursor, existing: !cursor && "false", max: maxLines + 1 });
      for await (const record of connection(path, signal)) {
        list.take(record);
        if (record.type !== "checkpoint") continue;
        if (!cursor) onStart();
        [cursor, failures] = [record.cursor, 0];
      }
      list.setState("neutral", "Paused");
      await untilVisible();
    } catch (error) {
      if (signal.aborted) return;
      if (!cursor && failures === 0) onStart();
      // The search reports an invalid pattern.
      if (error.code === "bad-pattern") return fill(root);
      if (!isTemporary(error)) {
        list.setState("bad", "Not following");
        const again = () => follow(root, query, onStart, signal);
        return list.notices.prepend(errorNotice(error, again));
      }
      list.setState("warning", "Reconnecting", error.message);
      await pause(Math.min(5000, 250 * 2 ** failures++), signal);
    }
  }
}
