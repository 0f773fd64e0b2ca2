// Reads of the parts of one value. No read transfers more than a bounded part of a large value.
import { ApiError, collect, encode, errorOf, queryString, records, request } from "./api.js";
import { isoTime } from "./format.js";
import { consistencyOf, grepPath } from "./query.js";
import { Key, bytesOf } from "./text.js";

export const bytesPerPage = 4096;
export const linesPerPage = 500;
const maxTextBytes = 1 << 20;

const bytesIn = async (response) =>
  new Uint8Array(response.ok ? await response.arrayBuffer() : 0);
const totalIn = (response, header) => Number(response.headers.get(header).split("/")[1]);

/** Requests a value at the node's default level, or at ONE if that level cannot be reached. */
export async function requestValue(key, parameters, options) {
  const attempt = (consistency) =>
    request(`keys/${encode(key.bytes)}${queryString({ ...parameters, consistency })}`, options);
  try {
    return await attempt(null);
  } catch (error) {
    if (error.code !== "unavailable") throw error;
    // One replica that lacks the key does not show that the key is absent.
    return attempt("one").catch(() => Promise.reject(error));
  }
}

/** Returns a value's metadata with some of its bytes, or with the kind of its `collection`. */
export async function readBytes(key, offset, signal, length = bytesPerPage) {
  const headers = { range: `bytes=${offset}-${offset + length - 1}` };
  const response = await requestValue(key, {}, { signal, headers, accept: [409, 416] });
  const error = response.status === 409 && await errorOf(response);
  if (error && error.code !== "wrong-type") throw error;
  const collection = error && (/holds an? ([^;]+)/.exec(error.message)?.[1] ?? "collection");
  const types = { "application/json": "JSON", "text/plain": "text" };
  const ttl = response.headers.get("grepvine-ttl");
  return {
    collection,
    type: collection || (types[response.headers.get("content-type").split(";")[0]] ?? "bytes"),
    size: collection ? +response.headers.get("grepvine-size") : totalIn(response, "content-range"),
    version: response.headers.get("etag").replace(/^W\/|"/g, ""),
    ttl: ttl && parseInt(ttl),
    mayBeStale: response.headers.has("grepvine-may-be-stale"),
    bytes: await bytesIn(response),
  };
}

/** Returns the records of a key's folder that were written just before and just after it. */
export async function readNeighbours(key, time, query, signal) {
  const end = key.bytes.findLastIndex((byte) => ":/".includes(String.fromCharCode(byte))) + 1;
  const list = async (from, to, options) => {
    const path = grepPath({ q: "", target: "keynames", prefix: key.bytes.subarray(0, end) }, {
      newerthan: from && isoTime(from), olderthan: to && isoTime(to), files: true,
      timestamps: true, consistency: consistencyOf(query), ...options,
    });
    const { found, summary } = await collect(path, signal);
    if (!summary.complete) throw new ApiError(0, "incomplete", "the search is incomplete");
    return found;
  };
  // Bounds are whole milliseconds, which many records can share. Only the ascending order is used
  // within one, because equal timestamps are in key order in both directions.
  const during = (start) => list(start, start + 1, { sort: "modified" });
  const peers = await during(time);
  const index = peers.findIndex((record) => Key.idOf(record) === key.id);
  if (index < 0) return [];
  const [earlier] = index ? [] : await list(null, time, { sortr: "modified", limit: 1 });
  return [
    earlier ? (await during(Date.parse(earlier.time))).at(-1) : peers[index - 1],
    peers[index + 1] ?? (await list(time + 1, null, { sort: "modified", limit: 1 }))[0],
  ];
}

/** Returns whether a value `canDecode`, its `encodings`, and the `problem` if it is unreadable. */
export async function readEncodings(key, signal) {
  const response = await requestValue(key, { decode: true }, {
    signal, headers: { range: "bytes=0-0" }, accept: [409, 416, 422],
  });
  if ([409, 422].includes(response.status)) return { problem: (await errorOf(response)).message };
  const encodings = response.headers.get("grepvine-encodings");
  const problem = response.headers.has("grepvine-unreadable") && "only a part could be decoded";
  return { canDecode: true, encodings, problem };
}

/**
 * Returns a page of `lines` from the number `first` on, and the `total` number. The page ends early
 * after 1 MiB, and its last line is then marked `isPartial`.
 */
export async function readLines(key, first, decode, signal) {
  const range = `${first}-${first + linesPerPage - 1}`;
  const response = await requestValue(key, { lines: range, decode }, {
    signal, headers: { range: `bytes=0-${maxTextBytes - 1}` }, accept: [416],
  });
  const bytes = await bytesIn(response);
  const isCut = response.ok && totalIn(response, "content-range") > bytes.length;
  const lines = [];
  for (let start = 0; start < bytes.length;) {
    const feed = bytes.indexOf(0x0a, start);
    const end = feed < 0 ? bytes.length : feed;
    const isPartial = isCut && feed < 0;
    lines.push({ number: first + lines.length, bytes: bytes.subarray(start, end), isPartial });
    start = end + 1;
  }
  const total = totalIn(response, "grepvine-lines");
  return { lines, total, hasMore: first + lines.length <= total };
}

/** Yields the lines of one key that match a query and have a number from `first` to `last`. */
export async function* readMatches(key, query, first, last, signal) {
  const target = query.target === "raw" ? "raw" : "";
  const { q, literal, word } = query;
  // The key precedes all other keys of which it is a prefix.
  const path = grepPath({ q, literal, word, case: query.case, target, prefix: key.bytes },
    { limit: last, consistency: consistencyOf(query) });
  for await (const hit of records(path, signal)) {
    if (hit.type === "summary" && hit.reasons.some((name) => name !== "unreadable")) {
      throw new ApiError(0, "incomplete", `the search is incomplete: ${hit.reasons.join(", ")}`);
    }
    if (Key.idOf(hit) !== key.id || hit.line > last) return;
    if (hit.line < first) continue;
    const { line: number, matches, encodings } = hit;
    yield { number, bytes: bytesOf(hit.text, hit.bytes), matches, encodings };
    if (hit.line === last) return;
  }
}

/** Returns a page of a collection's elements from a grep, which has no limit on their number. */
export async function readElements(key, first, query, signal) {
  const lines = [];
  let size = 0;
  const elements = readMatches(key, { ...query, q: "" }, first, first + linesPerPage, signal);
  for await (const element of elements) {
    if (lines.length === linesPerPage || size >= maxTextBytes) return { lines, hasMore: true };
    lines.push(element);
    size += element.bytes.length;
  }
  return { lines, hasMore: false };
}
