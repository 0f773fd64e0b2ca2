/// A request for one page of a chunked collection, which a node reassembles for a client
/// (docs/design/data-types.md). It is sent as a read-only atomic command on the collection's key.
///
/// The *root* is the record under that key, which lists the chunks. Chunks are immutable, so all
/// pages of one root form one version of the collection, and the node keeps no state between them.
package struct CollectionPageRequest: Hashable, Sendable {
    /// The content type and value of the record that lists a large collection's chunks.
    package struct Root: Hashable, Sendable {
        package let contentType: GrepvineContentType
        package let bytes: [UInt8]

        package init(_ contentType: GrepvineContentType, _ bytes: [UInt8]) {
            self.contentType = contentType
            self.bytes = bytes
        }
    }

    /// Upper bound on `maxBytes`: a page must fit into one frame between nodes.
    package static let maxPageSize = 8 << 20

    /// The record that lists the chunks to read. If nil, the node reads the current one at QUORUM
    /// and returns it with the first page.
    package let root: Root?
    /// 0 for the first page, then `CollectionPage.next`.
    package let cursor: Int
    /// The page size limit in bytes. A page exceeds it only if a single chunk does.
    package let maxBytes: Int

    package init(root: Root?, cursor: Int, maxBytes: Int) {
        self.root = root
        self.cursor = cursor
        self.maxBytes = min(maxBytes, Self.maxPageSize)
    }

    /// Parses an atomic command. Returns nil for any other command, and for invalid arguments.
    package init?(_ command: AtomicCommand) {
        let arguments = command.arguments
        guard command.operation == .page, arguments.count == 3 || arguments.count == 5,
            let cursor = Self.number(arguments[1]), let maxBytes = Self.number(arguments[2])
        else { return nil }
        var root: Root?
        if arguments.count == 5 {
            guard arguments[3].count == 1, let type = arguments[3].first else { return nil }
            root = Root(GrepvineContentType(rawValue: type), Array(arguments[4]))
        }
        self.init(root: root, cursor: cursor, maxBytes: maxBytes)
    }

    package var command: AtomicCommand {
        let rootArguments = root.map { [[$0.contentType.rawValue], $0.bytes] } ?? []
        return AtomicCommand(
            .page, operands: ["\(cursor)", "\(maxBytes)"].map { Array($0.utf8) } + rootArguments)
    }

    private static func number(_ digits: ArraySlice<UInt8>) -> Int? {
        UInt32(String(decoding: digits, as: UTF8.self)).map { Int($0) }
    }
}
