package import GrepvineDistCore

/// The earliest expiry of a field in each chunk of one large hash. A chunk never changes, so it is
/// read once when it appears, and again only when that time has come.
package struct FieldExpiryIndex {
    /// The result of a look at one version of the hash.
    package struct Finding {
        /// The commands that remove the expired fields.
        package fileprivate(set) var commands: [AtomicCommand] = []
        /// The earliest expiry of any other field.
        package fileprivate(set) var next: GrepvineTime?
        /// Whether all chunks that were needed could be read.
        package fileprivate(set) var isComplete = true
    }

    private typealias Codec = CollectionTextCodec

    /// The time for each chunk by its name, without the chunk's patch.
    private var earliest: [GrepvineKey: GrepvineTime] = [:]

    private static let never = GrepvineTime(milliseconds: .max)
    /// The size of the chunks from which one command removes fields, in bytes.
    private static let bytesPerCommand = 128 << 10

    package init() {}

    /// Finds the fields that have expired at `time`.
    ///
    /// - Parameter read: Returns the named chunk, or nil if it cannot be read now.
    package mutating func inspect(
        _ root: StoredValue, at time: GrepvineTime, read: (_ name: [UInt8]) -> [UInt8]?
    ) -> Finding {
        var finding = Finding()
        guard case .table(let table)? = root.parsedForm(.inspection) else { return finding }
        let known = exchange(&earliest, with: [:])
        var next = Self.never
        var fields: [[UInt8]] = []
        var bytes = 0
        for (index, name) in table.byName.names.enumerated() {
            guard let patch = table.byName.patch(index) else { continue }
            var stored: [UInt8]?
            var first = known[GrepvineKey(name)]
            if first == nil {
                stored = read(name)
                first = stored.map(Self.firstExpiry)
            }
            guard let first else {
                finding.isComplete = false
                continue
            }
            earliest[GrepvineKey(name)] = first
            let bound = min(first, Self.firstExpiry(in: patch.lines))
            guard bound <= time else {
                next = min(next, bound)
                continue
            }
            guard let text = (stored ?? read(name)).flatMap(patch.applied) else {
                finding.isComplete = false
                continue
            }
            let lines = Codec.expiringLines(in: text)
            for line in lines where line.expiry > time { next = min(next, line.expiry) }
            guard let expired = lines.first(where: { $0.expiry <= time }) else { continue }
            fields.append(Codec.element(text[expired.line]).name)
            bytes += text.count
            guard bytes >= Self.bytesPerCommand else { continue }
            finding.commands.append(.removalOfExpiredFields(near: exchange(&fields, with: [])))
            bytes = 0
        }
        if !fields.isEmpty { finding.commands.append(.removalOfExpiredFields(near: fields)) }
        finding.next = next == Self.never ? nil : next
        return finding
    }

    private static func firstExpiry(in text: [UInt8]) -> GrepvineTime {
        // A field without an expiry has one tab, and most hashes have no other.
        guard !text.isEmpty, Codec.count(Codec.tab, in: text, text.indices) > Codec.count(text)
        else { return never }
        return Codec.expiringLines(in: text).map { $0.expiry }.min() ?? never
    }
}

extension AtomicCommand {
    /// Returns a command that removes the expired fields from the chunks of the named fields, or
    /// from all of a small hash. It never changes a live field.
    static func removalOfExpiredFields(near names: [[UInt8]]) -> AtomicCommand {
        AtomicCommand(.removeExpiredFields, operands: names)
    }

    /// Replies with 1 if it has removed any field.
    static let fieldRemoval = CommandDefinition.operation(.removeExpiredFields, traits: .removes) {
        (value, arguments, context) throws(CommandFailure) in
        guard value?.contentType.unchunked == .hash else { return .flag(false) }
        var hash = try TableValue(taking: &value, .hash, context)
        defer { hash.store(in: &value) }
        try hash.removeExpiredFields(near: arguments.copies(from: 1))
        return .flag(hash.isModified)
    }
}
