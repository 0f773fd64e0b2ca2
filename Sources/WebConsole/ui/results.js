// One page of a search: its hits by document, and how complete it is.
import { collect, session } from "./api.js";
import { badge, emptyState, h, notice } from "./dom.js";
import { count, localTime, number, size } from "./format.js";
import { equality, fieldsOf, membersOf } from "./json.js";
import { addressOf, consistencyOf, grepPath, narrowed } from "./query.js";
import { Excerpt, Key, bytesOf, decode, shorten } from "./text.js";

const pageLimits = { limit: 50, maxreplybytes: 1 << 20 };
const maxLineBytes = 400;

const reasons = {
  unreachable: "too few of their replicas are reachable",
  deadline: "the search ran out of time",
  bytes: "the search reached its limit on bytes",
  overloaded: "their replicas are overloaded",
  stale: "their replicas lack recent writes",
};

/** Reduces a record of the type match or context to the part that a card shows. */
export const hitOf = ({ type, line, offset, text, bytes, matches, encodings }) => ({
  type, line, encodings, offset: offset + (matches[0]?.[0] ?? 0),
  excerpt: new Excerpt(bytesOf(text, bytes), matches, maxLineBytes),
});

function lineRow(hit, key, query, label = hit.line) {
  const isMatch = hit.type === "match";
  const link = h(`a.number.${isMatch ? "stop" : ""}`, {
    href: addressOf(query, { ...key.parameters, line: hit.line, offset: hit.offset }),
    tabindex: !isMatch && -1,
    "aria-label": `${key.name}, line ${hit.line}`,
  }, label);
  // The text is outside the link, so that it can be selected.
  const onclick = () => getSelection().isCollapsed && link.click();
  return h(`.line.${hit.type}`, link, h("code", { onclick }, hit.excerpt.nodes()));
}

/** Returns the card for the lines of one document, with a note in its heading. */
export function documentCard(key, hits, query, note, encodings = hits[0]?.encodings) {
  const rows = hits.map((hit, index) => {
    const row = lineRow(hit, key, query);
    const isApart = index > 0 && hit.line > hits[index - 1].line + 1;
    row.classList.toggle("apart", isApart && query.context > 0);
    return row;
  });
  const title = h("a.key", { href: addressOf(query, key.parameters) }, key.label());
  return h("article.card.hit",
    h("header", h("h2", title), h("span.note", encodings?.join(", "),
      encodings && note && " · ", note)),
    h(".lines", rows));
}

const withoutToday = (time) => time.replace(localTime(Date.now()).slice(0, 11), "");

/** Returns the cell for the JSON text of a member. A click on a scalar filters by it. */
function fieldCell(field, json, query) {
  if (json === undefined) return h("td");
  const text = shorten(json.startsWith('"') ? JSON.parse(json) : json);
  const change = !/^[{[]/.test(json) && narrowed(query, equality(field, json));
  return h("td", h(change ? "a" : "span",
    { href: change && addressOf({ ...query, ...change }), title: text }, text));
}

/** Returns the table of the query's fields, with one row for each record. */
function fieldTable(records, query) {
  const fields = fieldsOf(query.fields);
  const rows = records.map((record) => {
    const [key, members] = [new Key(record), membersOf(decode(bytesOf(record.text, record.bytes)))];
    const href = addressOf(query, { ...key.parameters, line: record.line, offset: record.offset });
    const time = withoutToday(localTime(Date.parse(record.time)));
    return h("tr", h("td", h("a.stop", { href, title: key.name }, time)),
      fields.map((field) => fieldCell(field, members.get(field), query)));
  });
  return h(".card.fields", h("table", { "aria-label": "Records" },
    h("thead", h("tr", ["Time", ...fields].map((name) => h("th", { scope: "col" }, name)))),
    h("tbody", rows)));
}

/** Returns the row for a document of one line. It leaves out the generated part of a key. */
function recordRow(key, hit, query, time) {
  const row = lineRow(hit, key, query, withoutToday(time));
  const link = h("a.key", { href: addressOf(query, key.parameters), title: key.name },
    key.name.replace(/([\da-f]{16}-){2}[\da-f]{12}$/, "…"));
  if (query.target !== "keynames") row.firstChild.after(h("h2", link));
  if (hit.encodings) row.lastChild.append(h("span.omitted", hit.encodings.join(", ")));
  return h("article.hit.record", row);
}

function incompleteNotice({ missing, reasons: names }) {
  const causes = names.filter((name) => name !== "unreadable")
    .map((name) => reasons[name] ?? name).join(", and ");
  return (causes !== "" || missing.length > 0) && notice("warning", "Matches may be missing.",
    `${number(missing.length)} of the 1,024 partitions were not searched in full: ${causes}.`);
}

const unreadableNotice = ({ unreadable_values: values }, query) =>
  values > 0 && notice("warning", "Matches may be missing.", [
    `${count(values, "value")} could not be decoded. `,
    h("a", { href: addressOf({ ...query, target: "unreadable", follow: false }) }, "List the keys"),
  ]);

const untestedNotice = ({ untested_values: values }) =>
  values > 0 && notice("warning", "Not tested.",
    `The JSON path could not read ${count(values, "value")} as a document.`);

const unrecognizedNotice = ({ unrecognized_values: values }) =>
  values > 0 && notice("warning", "Not recognised.",
    `Binary data of unknown format may hide a match in ${count(values, "value")}.`);

function summaryLine(summary, query, isLaterPage) {
  const found = query.target === "unreadable" ? count(summary.documents, "unreadable value")
    : `${count(summary.lines, "line")} in ${count(summary.documents, "document")}`;
  const untimed = summary.untimed_values;
  const extent = summary.cursor ? " on this page, and more on the next"
    : isLaterPage ? " on this last page" : "";
  return [
    summary.complete ? badge("good", "Complete") : badge("warning", "Incomplete"),
    h("span", query.follow && "Existing matches: ", found, extent),
    untimed > 0 && badge("warning", `Left out: ${count(untimed, "record")} without a valid time`),
    summary.doubtful_times > 0
      && badge("warning", `The time of ${count(summary.doubtful_times, "record")} may be misread`),
    h("span.note", summary.bytes_searched > 0 && `${size(summary.bytes_searched)} searched in `,
      `${number(summary.elapsed_ms)} ms`),
  ];
}

export const scopeHint = () =>
  session.token && " Only the keys that your token may read are included.";

/** Searches. Returns the nodes `summary` and `content`, the cursor `next` and the `texts`. */
export async function search(query, cursor, signal) {
  const order = query.order !== "key" && { [query.order ? "sort" : "sortr"]: "time" };
  const { found, summary } = await collect(grepPath(query, {
    ...pageLimits, ...order, timestamps: true, consistency: consistencyOf(query), cursor,
  }), signal);
  const documents = [];
  const hasFields = Boolean(query.fields) && query.target !== "unreadable";
  for (const record of hasFields ? [] : found) {
    if (documents.at(-1)?.key.id !== Key.idOf(record)) {
      documents.push({ ...record, key: new Key(record), hits: [] });
    }
    if (record.type !== "document") documents.at(-1).hits.push(hitOf(record));
  }
  const cards = hasFields && found.length ? [fieldTable(found, query)] : [];
  for (const { key, hits, encodings, time } of documents) {
    const written = localTime(Date.parse(time));
    if (hits.length === 1 && hits[0].line === 1) {
      if (!cards.at(-1)?.matches(".records")) cards.push(h(".card.records"));
      cards.at(-1).append(recordRow(key, hits[0], query, written));
    } else cards.push(documentCard(key, hits, query, written, encodings));
  }
  const inNames = query.q && !query.target && !query.path
    && h("a.button", { href: addressOf({ ...query, target: "keynames" }) }, "Search key names");
  const place = ["No document", query.prefix && [" below ", h("code", query.prefix)]];
  const condition = query.target === "unreadable" ? " is unreadable." : " matches.";
  const isEmpty = summary.complete && !cards.length && !cursor && !query.follow;
  return {
    summary: summaryLine(summary, query, Boolean(cursor)),
    content: [
      !summary.complete && incompleteNotice(summary),
      unreadableNotice(summary, query),
      untestedNotice(summary),
      unrecognizedNotice(summary),
      isEmpty && emptyState("No matches", place, condition, scopeHint(), inNames),
      cards,
    ],
    next: summary.cursor,
    texts: found.filter(({ type }) => type === "match").map(({ text }) => text),
  };
}
