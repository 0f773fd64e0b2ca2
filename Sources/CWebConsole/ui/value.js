// Reads of the parts of one value. No read transfers more than a bounded part of a large value.
import { ApiError, encode, errorOf, queryString, records, request } from "./api.js";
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

/** Returns a value's metadata with one page of its bytes, or the kind of a collection. */
export async function readBytes(key, offset, signal) {
  const headers = { range: `bytes=${offset}-${offset + bytesPerPage - 1}` };
  const response = await requestValue(key, {}, { signal, headers, accept: [409, 416] });
  if (response.status === 409) {
    const error = await errorOf(response);
    if (error.code !== "wrong-type") throw error;
    return { collection: /holds an? ([^;]+)/.exec(error.message)?.[1] ?? "collection" };
  }
  const types = { "application/json": "JSON", "text/plain": "text" };
  const ttl = response.headers.get("grepvine-ttl");
  return {
    type: response.ok ? types[response.headers.get("content-type").split(";")[0]] ?? "bytes" : null,
    size: totalIn(response, "content-range"),
    version: response.headers.get("etag").replace(/^W\/|"/g, ""),
    ttl: ttl && parseInt(ttl),
    mayBeStale: response.headers.has("grepvine-may-be-stale"),
    bytes: await bytesIn(response),
  };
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
  // The key precedes all other keys of which it is a prefix.
  const path = grepPath({ ...query, target, prefix: key.bytes, context: 0 },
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
