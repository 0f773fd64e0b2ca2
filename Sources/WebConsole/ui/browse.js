// The listing of keys and folders that the search view shows while it has no pattern.
import { getJSON, queryString } from "./api.js";
import { emptyState, h, svg } from "./dom.js";
import { count, duration, number, size } from "./format.js";
import { addressOf, consistencyOf } from "./query.js";
import { scopeHint } from "./results.js";
import { table } from "./tables.js";
import { Key } from "./text.js";
import { readBytes } from "./value.js";

const shapes = {
  folder: "M1.75 3.25h4.25l1.5 1.75h6.75v7.75h-12.5z",
  key: "M3.25 1.75h6l3.5 3.5v9h-9.5zM9 2v3.5h3.5",
};

/** Returns links to the folders that lead to a prefix. */
export const breadcrumbs = (prefix, address) =>
  h("span.crumbs", h("a", { href: address("") }, "All keys"),
    [...prefix.matchAll(/[^:/]*[:/]|.+/gs)].map(({ 0: name, index }) =>
      h("a.key", { href: address(prefix.slice(0, index + name.length)) }, name)));

/** The functions that read the cells of a row. */
const details = {
  async folder({ bytes: prefix }, signal) {
    const { complete, types, keys, bytes, expiring_keys: expiring } =
      await getJSON(`stats${queryString({ prefix })}`, signal);
    const bound = complete ? "" : "≥ ";
    return [Object.keys(types).join(", "), bound + number(keys), bound + size(bytes),
      expiring ? count(expiring, "key") : "never"];
  },
  async key(key, signal) {
    const { type, size: bytes, ttl } = await readBytes(key, 0, signal, 1);
    return [type, "", size(bytes), ttl === null ? "never" : `in ${duration(ttl)}`];
  },
};
/** Rows are filled one at a time, and only once they are visible, which limits the load. */
let pending = Promise.resolve();

function entry(kind, key, href, signal) {
  const icon = svg("svg", { viewBox: "0 0 16 16", width: 16, height: 16, "aria-hidden": "true" },
    svg("path", { d: shapes[kind] }));
  const cells = Array.from({ length: 4 }, () => h("td.figure"));
  const row = h("tr", h("td", h(href ? "a.key.stop" : "span.key", { href }, icon, key.label())),
    cells);
  const observer = new IntersectionObserver((changes) => {
    if (!changes.at(-1).isIntersecting) return;
    observer.disconnect();
    pending = pending.then(() => details[kind](key, signal)).catch(({ code }) => [code])
      .then((texts) => texts.forEach((text, column) => cells[column].append(text)));
  });
  observer.observe(row);
  return row;
}

const list = (options, signal) =>
  getJSON(`keys${queryString(options)}&delimiter=:&delimiter=/`, signal);

/** Extends a folder without a name, such as Django's `:`, while it has only one folder in it. */
async function extended(folder, options, signal) {
  if (!/^(@db\d+\/)?[:/](\d+[:/])?$/.test(folder.prefix ?? "")) return folder;
  const { prefixes, keys, cursor } = await list({ ...options, ...folder, cursor: null }, signal);
  return prefixes.length === 1 && !keys.length && !cursor
    ? extended(prefixes[0], options, signal) : folder;
}

/** Lists one page. Returns the nodes `summary` and `content`, and the cursor `next`. */
export async function browse(query, cursor, signal) {
  const options = { prefix: query.prefix, limit: 100, consistency: consistencyOf(query), cursor };
  const page = await list(options, signal);
  const prefixes = await Promise.all(page.prefixes.map((one) => extended(one, options, signal)));
  // The form cannot hold a prefix that is not UTF-8, so such a folder has no link.
  const folders = prefixes.map(({ prefix, prefix_bytes }) =>
    entry("folder", new Key({ key: prefix, key_bytes: prefix_bytes }),
      prefix && addressOf({ ...query, prefix }), signal));
  const keys = page.keys.map((record) => new Key(record))
    .map((key) => entry("key", key, addressOf(query, key.parameters), signal));
  if (!folders.length && !keys.length && !page.cursor && !cursor) {
    const advice = query.prefix ? ["No key begins with ", h("code", query.prefix)]
      : ["To store the files of a directory, run ", h("code", "grepvine load DIRECTORY")];
    return { content: emptyState("No documents", advice, ".", scopeHint()) };
  }
  const found = [[folders.length, "folder"], [keys.length, "key"]].filter(([n]) => n > 0)
    .map(([n, noun]) => count(n, noun)).join(" and ") || "No keys";
  return {
    summary: [
      breadcrumbs(query.prefix, (prefix) => addressOf({ ...query, prefix })),
      h("span.note", found, page.cursor && " on this page"),
      h("a.button", { href: addressOf({ ...query, by: "prefix" }) }, "Show records"),
    ],
    content: h(".card.listing",
      table("Keys", ["Name", "Type", "Keys", "Size", "Expires"], 1, [folders, keys])),
    next: page.cursor,
  };
}
