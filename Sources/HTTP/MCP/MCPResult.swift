import GrepvineDistCore
import GrepvineJSON
import GrepvineReports

/// The result of a tool, as text and as a JSON object. Clients show a model one or the other, so
/// each has all of the information.
struct MCPResult {
    let text: String
    let structured: String
    /// Whether the data of some partitions is missing.
    let isPartial: Bool

    /// The approximate limit on the keys and the content in one result, in bytes.
    static let maxBytes = 32 << 10
    /// The size in bytes that is counted for each line or key in addition to its length.
    static let itemOverhead = 48

    /// Creates a result. The coverage is the first line of its text, where a document cannot forge
    /// it and clients do not truncate it.
    init(_ coverage: MCPCoverage?, lines: [String], members: (inout JSONWriter) -> Void) {
        text = ((coverage?.lines ?? []) + lines).joined(separator: "\n")
        structured = JSONWriter.text { json in
            json.object { json in
                coverage?.write(to: &json)
                members(&json)
            }
        }
        isPartial = coverage?.reasons.isEmpty == false
    }
}

/// The completeness of a result: whether data is missing, and whether a further page exists.
struct MCPCoverage {
    /// The number of partitions whose data is missing.
    var missing = 0
    /// The reasons why data is missing; empty if there are none.
    var reasons: [String] = []
    /// Whether a further call returns more.
    var hasMore = false
    var cursor: String?

    static let unreadable = GrepSummary.IncompleteReason.unreadable.name

    static let schema: [String: OpenAPISchema] = [
        "complete": .boolean.described("False if there is more, or if data is missing."),
        "missing": .integer.described(
            "The number of partitions, out of \(Partition.count), whose data may be missing."),
        "reasons": .array(of: .string).described("The reasons why data is missing."),
        "cursor": OpenAPISchema.any.with("type", .array([.text("string"), .text("null")]))
            .described("The argument with which the next call continues."),
    ]

    private var isComplete: Bool { missing == 0 && reasons.isEmpty && !hasMore }

    fileprivate var lines: [String] {
        var lines = ["complete: \(isComplete), missing: \(missing), cursor: \(cursor ?? "null")"]
        if reasons.contains(where: { $0 != Self.unreadable && $0 != "groups" }) {
            lines.append(
                "Data of \(missing) of \(Partition.count) partitions may be missing"
                    + " (\(reasons.joined(separator: ", "))). Do not conclude that it does not"
                    + " exist.")
        }
        if hasMore {
            lines.append("There is more: call again\(cursor == nil ? "" : " with the cursor").")
        }
        return lines
    }

    fileprivate func write(to json: inout JSONWriter) {
        json.member("complete", isComplete)
        json.member("missing", missing)
        json.member("reasons", reasons)
        json.member("cursor", cursor)
    }
}

extension MCPCoverage {
    init(_ summary: GrepSummary, hasMore: Bool, cursor: String?) {
        self.init(
            missing: summary.missingPartitions, reasons: summary.reasonNames, hasMore: hasMore,
            cursor: cursor)
    }
}

extension OpenAPISchema {
    /// The schema of a result with an `MCPCoverage` and further members.
    static func covered(_ members: [String: OpenAPISchema]) -> OpenAPISchema {
        .object(members.merging(MCPCoverage.schema) { own, _ in own })
    }
}

/// A part of a line or a value that is short enough for a result. Binary data is escaped.
struct MCPExcerpt {
    /// The text, with an ellipsis at each end where bytes are left out.
    let text: String
    let isTruncated: Bool

    static let maxBytes = 500

    /// - Parameter focus: The offset of a byte that the excerpt must include.
    init(_ bytes: [UInt8], around focus: Int = 0) {
        let first = max(0, min(focus - Self.maxBytes / 5, bytes.count - Self.maxBytes))
        let start = bytes.characterStart(at: first)
        let end = bytes.characterStart(at: first + Self.maxBytes)
        isTruncated = start > 0 || end < bytes.count
        text =
            (start > 0 ? "…" : "") + BinaryExcerpt.escaping(bytes[start..<end])
            + (end < bytes.count ? "…" : "")
    }
}
