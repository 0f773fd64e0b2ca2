package import GrepvineDistCore

/// The size of a value with its chunks.
package struct ValueSize: Sendable {
    package let bytes: Int
    /// The number of elements; 1 for a string.
    package let elements: Int

    package init(of value: StoredValue) {
        switch value.parsedForm(.inspection, isForSize: true) {
        case .list(let list):
            bytes = list.index.bytes
            elements = list.count
        case .table(let table):
            bytes = table.bytes
            elements = table.count
        case .stream(let stream):
            bytes = stream.chunkIndexes.reduce(value.bytes.count) { $0 + $1.bytes }
            elements = stream.count
        case .omitted, nil:
            bytes = value.omittedLength ?? value.bytes.count
            elements = 1
        }
    }

    package init(bytes: Int) {
        self.bytes = bytes
        elements = 1
    }
}

/// The part of a value that a command returns, as far as its arguments show. A node uses it to
/// estimate the size of a reply before it runs the command (docs/design/node.md).
package enum ReadExtent: Hashable, Sendable {
    case all
    /// The elements from one rank to another. Negative ranks count from the end.
    case ranks(Int64, Int64)
    case atMost(Int)
    /// One page of the collection's text.
    case page
    /// A part that depends on the data, such as a range of scores.
    case unknown

    /// Returns nil for a command that returns a fixed number of elements.
    ///
    /// - Parameter command: A command without its key. For a command with several keys, only the
    ///   name matters.
    package init?(of command: AtomicCommand) {
        guard let definition = command.definition else {
            guard command.operation == .page else { return nil }
            self = .page
            return
        }
        switch definition.elements {
        case .listing: self = .all
        case _ where definition.traits.contains(.returnsValue): self = .all
        case _ where definition.traits.contains(.returnsSelection): self = .unknown
        case .random, .pop:
            guard let count = command.integer(at: 1) else { return nil }
            self = .atMost(Int(clamping: count.magnitude))
        case _ where definition.isWrite: return nil
        case .ranks:
            self = command.rankRange ?? command.limit(after: "limit", offset: 2) ?? .unknown
        case .bounds: self = command.limit(after: "limit", offset: 2) ?? .unknown
        case .idRange: self = command.limit(after: "count", offset: 1) ?? .unknown
        case .scan:
            guard let limit = command.limit(after: "count", offset: 1) else { return nil }
            self = limit
        default: return nil
        }
    }

    /// Returns an upper estimate of the memory that the reply takes, in bytes.
    package func replySize(of size: ValueSize) -> Int {
        var count = size.elements
        switch self {
        case .all, .unknown: break
        case .page: return min(size.bytes, CollectionPageRequest.maxPageSize)
        case .atMost(let limit): count = min(count, limit)
        case .ranks(let start, let stop):
            count = AtomicCommand.clampedRange(start, stop, of: count).count
        }
        return count * (size.bytes / max(1, size.elements) + 2 * CommandReply.elementOverhead)
    }
}

extension AtomicCommand {
    fileprivate func integer(at index: Int) -> Int64? {
        index < arguments.count ? Int64(decimal: arguments[index]) : nil
    }

    /// The position of an option, which follows at least one other argument.
    private func position(of option: String) -> Int? {
        arguments.dropFirst(2).firstIndex { $0.lazy.map { $0 | 0x20 }.elementsEqual(option.utf8) }
    }

    fileprivate func limit(after option: String, offset: Int) -> ReadExtent? {
        guard let index = position(of: option), let count = integer(at: index + offset), count >= 0
        else { return nil }
        return .atMost(Int(count))
    }

    fileprivate var rankRange: ReadExtent? {
        guard position(of: "byscore") == nil,
            let start = integer(at: 1), let stop = integer(at: 2)
        else { return nil }
        return .ranks(start, stop)
    }
}

extension CommandReply {
    /// The bytes that the allocations for one nested reply take, apart from its contents.
    fileprivate static let elementOverhead = 80

    /// The approximate memory that the reply takes, in bytes. A packed one may yet be unpacked.
    package var footprint: Int {
        if case .packed = self { return size + elementCount * Self.elementOverhead }
        let nested = elements
        return nested.isEmpty ? size : nested.reduce(0) { $0 + $1.footprint + Self.elementOverhead }
    }
}
