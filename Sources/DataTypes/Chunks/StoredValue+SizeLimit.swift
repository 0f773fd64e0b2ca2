package import GrepvineDistCore

/// The maximum value size as it applies to collections (docs/design/data-types.md). A collection is
/// split into chunks when it is written, so the limit applies to what cannot be split: an element.
extension StoredValue {
    /// Explains why a node with this maximum value size cannot store the value; nil if it can.
    package func sizeError(under key: GrepvineKey, maxValueSize: Int) -> String? {
        let now = GrepvineTime(milliseconds: 0)
        do throws(CommandFailure) {
            try checkSize(AtomicCommand.Context(now: now, maxValueSize: maxValueSize).on(key))
            return nil
        } catch {
            return String(error.text.dropFirst("ERR ".count))
        }
    }

    /// Throws if the value exceeds the maximum value size with data that `old` does not have. The
    /// limit may have been lowered since `old` was stored.
    func checkSize(_ context: AtomicCommand.Context, replacing old: StoredValue?)
        throws(CommandFailure)
    {
        do throws(CommandFailure) {
            try checkSize(context)
        } catch {
            guard let old, inheritsExcess(from: old, context) else { throw error }
        }
    }

    private func inheritsExcess(from old: StoredValue, _ context: AtomicCommand.Context) -> Bool {
        guard (try? old.checkSize(context)) == nil else { return false }
        let text = bytes
        let oldText = old.bytes
        guard contentType.isCollection else { return text.hasSameBytes(as: oldText) }
        guard context.allowsChunks, contentType.unchunked != .stream || text.count <= oldText.count
        else { return false }
        // A field's expiry and a member's score may change.
        let columns = contentType == .hash ? 2 : contentType == .sortedSet ? 1 : Int.max
        func data(_ line: ArraySlice<UInt8>) -> [ArraySlice<UInt8>] {
            let parts: [ArraySlice<UInt8>] = line.dropLast().split(
                separator: CollectionTextCodec.tab, omittingEmptySubsequences: false)
            return Array(parts.prefix(columns))
        }
        func longLines(_ text: [UInt8]) -> Set<[ArraySlice<UInt8>]> {
            let lines = CollectionTextCodec.lineRanges(in: text)
            return Set(lines.filter { $0.count > context.maxValueSize }.map { data(text[$0]) })
        }
        return longLines(text).isSubset(of: longLines(oldText))
    }

    /// Throws if the value cannot be stored within the maximum value size.
    func checkSize(_ context: AtomicCommand.Context) throws(CommandFailure) {
        // Commands on these types check the elements that they add.
        guard contentType != .chunkedList, !contentType.isChunkedTable else { return }
        let limit = context.maxValueSize
        guard sizeBound > limit, case let text = bytes, text.count > limit else { return }
        guard contentType.isCollection, context.allowsChunks else {
            throw .tooLarge("the value", text.count, limit: limit)
        }
        guard contentType.unchunked == .stream else {
            return try Self.checkElements(in: text, context)
        }
        // The root record holds the groups and their consumers together with the newest entry.
        var metadata = 0
        var longest = 0
        for line in CollectionTextCodec.lineRanges(in: text) {
            if text[line].first == UInt8(ascii: "@"), line.count > 1,
                !(48...57).contains(text[line.lowerBound + 1])
            {
                metadata += line.count
            } else {
                longest = max(longest, line.count)
            }
        }
        guard metadata + longest > limit else { return }
        let subject = longest > limit ? "an entry" : "the consumer groups and the largest entry"
        throw .tooLarge(subject, longest > limit ? longest : metadata + longest, limit: limit)
    }

    /// Throws if a line of a collection's text exceeds the maximum value size.
    static func checkElements(
        in text: [UInt8], _ context: AtomicCommand.Context
    ) throws(CommandFailure) {
        let limit = context.maxValueSize
        guard text.count > limit,
            let line = CollectionTextCodec.lineRanges(in: text).first(where: { $0.count > limit })
        else { return }
        throw .tooLarge("an element", line.count, limit: limit)
    }
}

extension AtomicCommand.Context {
    /// The maximum length of a key whose collection can be chunked. A chunk's key contains the
    /// collection's key and must itself be a valid key.
    private static let maxChunkedKeyLength = 65_400

    /// Returns the context for a command on `key`.
    package consuming func on(_ key: GrepvineKey) -> Self {
        var context = consume self
        context.key = key.bytes
        context.allowsChunks = Self.allowsChunks(key)
        context.isSystemRecord = InternalKey.isSystemRecord(key.bytes)
        if context.isSystemRecord { context.maxValueSize = SystemRecordRequest.maxValueSize }
        return context
    }

    static func allowsChunks(_ key: GrepvineKey) -> Bool { key.bytes.count <= maxChunkedKeyLength }
}
