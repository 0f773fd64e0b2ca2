import GrepvineDistCore
import GrepvineTransport

#if canImport(FoundationEssentials)
    import FoundationEssentials
#else
    import Foundation
#endif

/// A count of the hits of a `CheckedSearch`, with the result that the nodes give for values without
/// tags. They cannot count values with tags, because they do not know which have been invalidated.
struct CheckedCount {
    private let query: GrepQuery
    private let grouping: GrepGrouping
    private var groups: [[UInt8]: Int] = [:]
    private var groupBytes = 0
    private var ungrouped = 0
    private var hasDroppedGroups = false

    init(_ query: GrepQuery, by grouping: GrepGrouping) {
        self.query = query
        self.grouping = grouping
        if grouping == .total { groups[[]] = 0 }
    }

    /// Searches, and returns the summary with its `counts`.
    consuming func run(_ operations: KeyOperations) async throws -> GrepSummary {
        defer { keepCallerIsolation() }
        var search = query
        search.grouping = nil
        search.limit = nil
        search.maxReplyBytes = nil
        search.contextBefore = 0
        search.contextAfter = 0
        switch grouping {
        case .match:
            search.output = .lines
            search.options.decodesMatches = true
        case .jsonPath(let path):
            search.output = .lines
            search.fields = [path]
        default: if search.output == .lines { search.output = .lineCounts }
        }
        let checked = CheckedSearch(search, operations)
        while true {
            for match in try await checked.next() { add(match.hit) }
            if let summary = checked.summary { return completing(summary) }
        }
    }

    private mutating func add(_ hit: GrepHit) {
        let count =
            switch query.output {
            case .keys, .keysWithoutMatch: 1
            case .matchCounts: hit.matches
            default: hit.matchingLines
            }
        switch grouping {
        case .total: add([], count)
        case .prefix:
            let end = unsafe hit.key.bytes.withUnsafeBytes {
                unsafe KeyFolder.end(in: $0, from: query.keyPrefix.count)
            }
            add(Array(hit.key.bytes[..<end]), count)
        case .interval(let duration):
            let length = duration.wholeMilliseconds
            let start = GrepvineTime(milliseconds: hit.time.milliseconds / length * length)
            add(Array(start.rfc3339.utf8), count)
        case .match:
            for line in hit.lines {
                for match in line.matches where !match.isEmpty { add(Array(line.bytes[match]), 1) }
            }
        case .jsonPath(let path):
            for line in hit.lines {
                guard let field = Self.parts(of: line.bytes).dropFirst().first else {
                    ungrouped += 1
                    continue
                }
                for value in Self.isSingular(path) ? [field] : Self.parts(of: field) {
                    let text = try? JSONDecoder().decode(String.self, from: Data(value))
                    add(text.map { Array($0.utf8) } ?? value, 1)
                }
            }
        }
    }

    private mutating func add(_ value: [UInt8], _ count: Int) {
        if groups[value] == nil {
            guard groups.count < GrepGrouping.maxGroups, value.count <= GrepGrouping.maxValueLength,
                groupBytes + value.count <= GrepGrouping.maxBytes
            else {
                hasDroppedGroups = true
                return
            }
            groupBytes += value.count
        }
        groups[value, default: 0] += count
    }

    private func completing(_ summary: GrepSummary) -> GrepSummary {
        var summary = summary
        let isByTime = if case .interval = grouping { true } else { false }
        let counts = groups.map { GrepCount($0.key, count: $0.value) }.sorted {
            isByTime || $0.count == $1.count
                ? $0.value.lexicographicallyPrecedes($1.value) : $0.count > $1.count
        }
        let limit = grouping == .total ? 1 : query.limit ?? .max
        summary.counts = Array(counts.prefix(limit))
        summary.limitReached = counts.count > limit
        summary.ungrouped = ungrouped
        summary.cursor = nil
        if hasDroppedGroups { summary.reasons.insert(.groups) }
        return summary
    }

    /// Whether a path has only names and indexes. `GrepQuery.fields` has an array for any other.
    private static func isSingular(_ path: String) -> Bool {
        let syntax = scan(Array(path.utf8)).filter { !$0.isQuoted }.map(\.byte)
        return !syntax.contains(where: "*?:,".utf8.contains) && !syntax.contains("..".utf8)
    }

    /// Splits a JSON array into its elements, or an object into its names and values, without white
    /// space.
    private static func parts(of container: [UInt8]) -> [[UInt8]] {
        var parts: [[UInt8]] = [[]]
        var depth = 0
        for (byte, isQuoted) in scan(container).dropFirst().dropLast() {
            switch isQuoted ? "\"" : Unicode.Scalar(byte) {
            case " ", "\t", "\r", "\n": continue
            case "[", "{": depth += 1
            case "]", "}": depth -= 1
            case "," where depth == 0, ":" where depth == 0:
                parts.append([])
                continue
            default: break
            }
            parts[parts.count - 1].append(byte)
        }
        return parts
    }

    /// Tells for each byte of JSON or of a path whether it belongs to a string.
    private static func scan(_ text: [UInt8]) -> [(byte: UInt8, isQuoted: Bool)] {
        var quote: UInt8?
        var isEscaped = false
        return text.map { byte in
            guard quote != nil else {
                if #""'"#.utf8.contains(byte) { quote = byte }
                return (byte, quote != nil)
            }
            if byte == quote, !isEscaped { quote = nil }
            isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
            return (byte, true)
        }
    }
}
