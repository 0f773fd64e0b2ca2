/// The reply to a `CollectionPageRequest`: consecutive bytes of the collection's text.
package struct CollectionPage: Hashable, Sendable {
    /// Sent instead of a page if a chunk is missing or the key no longer holds a chunked
    /// collection.
    package static let staleRoot = CommandReply.status("stale root")
    /// Sent instead of a page if a value is tagged as a chunked collection but is no valid chunk
    /// list.
    package static let invalidRoot = CommandReply.status("invalid root")

    package let bytes: [UInt8]
    /// The cursor of the next page; nil on the last page.
    package let next: Int?
    /// The record that lists the collection's chunks, as read by the node if the request had none.
    package var root: StoredEntry?

    package init(bytes: [UInt8], next: Int?) {
        self.bytes = bytes
        self.next = next
    }

    package var reply: CommandReply {
        var fields: [CommandReply] = [.bytes(bytes), next.map { .count($0) } ?? .null]
        if let root {
            fields += [
                .bytes(root.value), .count(Int(root.contentType.rawValue)),
                .text(root.version.description),
                root.expiry.map { .integer($0.milliseconds) } ?? .null,
            ]
        }
        return .array(fields)
    }

    /// Decodes a page. Returns nil if the reply is not one.
    package init?(_ reply: CommandReply) {
        let fields = reply.elements
        guard fields.count == 2 || fields.count == 6, case .bytes(let bytes) = fields[0] else {
            return nil
        }
        self.init(bytes: bytes, next: Self.integer(fields[1]).map { Int(clamping: $0) })
        guard fields.count == 6 else { return }
        guard case .bytes(let value) = fields[2], case .bytes(let text) = fields[4],
            let type = Self.integer(fields[3]).flatMap({ UInt8(exactly: $0) }),
            let version = GrepvineVersion(String(decoding: text, as: UTF8.self))
        else { return nil }
        root = StoredEntry(
            value: value, contentType: GrepvineContentType(rawValue: type), version: version,
            expiry: Self.integer(fields[5]).map { GrepvineTime(milliseconds: $0) },
            mayBeStale: false)
    }

    private static func integer(_ field: CommandReply) -> Int64? {
        if case .integer(let number) = field { number } else { nil }
    }
}
