package import GrepvineDistCore

/// A client's set, delete or change of expiry. Unlike the Redis commands, it has a consistency
/// level, takes any content type, and writes even if the value stays the same.
package struct Mutation {
    package enum Change: Equatable {
        case set(ArraySlice<UInt8>, GrepvineContentType)
        case delete
        case expire
    }

    /// The reply to a mutation that ran as an atomic command, which is sent as an integer.
    package struct Effect: OptionSet, Sendable {
        package static let existed = Effect(rawValue: 1)
        package static let written = Effect(rawValue: 2)

        package let rawValue: Int64

        package init(rawValue: Int64) { self.rawValue = rawValue }
    }

    package let change: Change
    package let expiration: GrepvineExpiration
    package let level: GrepvineConsistency

    package init(
        _ change: Change, _ expiration: GrepvineExpiration = .never, level: GrepvineConsistency
    ) {
        self.change = change
        self.expiration = expiration
        self.level = level
    }

    /// Whether the record that is written does not depend on the one that it replaces.
    package var isBlind: Bool { change != .expire && expiration != .keep }

    package func apply(to value: inout StoredValue?, now: GrepvineTime) -> Effect {
        let expiry = expiration.expiry(at: now, keeping: value?.expiry)
        var effect: Effect = value == nil ? [] : .existed
        switch change {
        case .set(let bytes, let type):
            value = StoredValue(Array(bytes), type, expiry: expiry)
            effect = .existed
        case .delete: value = nil
        case .expire:
            guard value != nil, expiry != nil || value?.expiry != nil else { return effect }
            value?.expiry = expiry
        }
        if let expiry, expiry <= now { value = nil }
        return effect.union(.written)
    }
}

extension AtomicCommand {
    /// Encodes a mutation as its tag, a header and the value. The header has one byte each for the
    /// level (1 for ALL), the content type and the kind of expiration, and 8 for its milliseconds.
    package init(_ mutation: Mutation) {
        let isUsual = mutation.level != .all && mutation.expiration == .never
        self = isUsual && mutation.change == .delete ? Self.delete : Self(encoding: mutation)
    }

    /// The command that all deletes at QUORUM share.
    private static let delete = Self(encoding: Mutation(.delete, level: .quorum))

    private init(encoding mutation: Mutation) {
        let (operation, value, type): (KeyOperation, ArraySlice<UInt8>, GrepvineContentType) =
            switch mutation.change {
            case .set(let value, let type): (.set, value, type)
            case .delete: (.delete, [], .bytes)
            case .expire: (.expire, [], .bytes)
            }
        let (kind, milliseconds): (UInt8, Int64) =
            switch mutation.expiration {
            case .never: (0, 0)
            case .keep: (1, 0)
            case .at(let time): (2, time.milliseconds)
            case .after(let time): (3, time.wholeMilliseconds)
            }
        var header = ByteWriter(capacity: 11)
        header.write(UInt8(mutation.level == .all ? 1 : 0))
        header.write(type.rawValue)
        header.write(kind)
        header.write(UInt64(bitPattern: milliseconds))
        let tag = operation.tag
        var buffer = CommandBuffer(count: 3, size: tag.count + 11 + value.count)
        buffer.append(tag[...])
        buffer.append(header.bytes[...])
        buffer.append(value)
        self.init(buffer.last)
    }

    /// The mutation that this command encodes, if any.
    package var mutation: Mutation? {
        guard operation.isMutation, arguments.count == 3, arguments[1].count == 11 else {
            return nil
        }
        let header = arguments[1]
        let start = header.startIndex
        let type = GrepvineContentType(rawValue: header[start + 1])
        let change: Mutation.Change =
            operation == .set ? .set(arguments[2], type) : operation == .delete ? .delete : .expire
        let milliseconds = header.suffix(8).reversed().reduce(Int64(0)) { $0 << 8 | Int64($1) }
        let expiration: GrepvineExpiration =
            switch header[start + 2] {
            case 0: .never
            case 1: .keep
            case 2: .at(GrepvineTime(milliseconds: milliseconds))
            default: .after(.milliseconds(milliseconds))
            }
        return Mutation(change, expiration, level: header[start] == 1 ? .all : .quorum)
    }

    /// The level at which the command's result is written: QUORUM or ALL.
    package var level: GrepvineConsistency { mutation?.level ?? .quorum }
}
