import GrepvineDistCore

/// Finds the keys that a block or script may have renamed without RENAME, as with GET, SET and DEL
/// (docs/design/change-feed.md#moves). Keys are positions in `TransactionContext.entries`.
///
/// A false match costs an export a read, and an endless chain of them keeps it from settling. Edits
/// of existing collections and strings with other contents therefore do not match.
struct RenameDetector: Sendable {
    /// The properties of a value that survive a copy with any commands.
    private struct Signature: Hashable {
        let kind: UInt8
        var length = 0
        var ends: [UInt8] = []

        /// The number of bytes at each end of a string that are compared.
        private static let endLength = 64

        init(_ value: StoredValue) {
            kind = value.contentType.kind
            guard !value.contentType.isCollection else { return }
            let bytes = value.bytes
            length = bytes.count
            ends = Array(bytes.prefix(Self.endLength)) + bytes.suffix(Self.endLength)
        }
    }

    private var deleted: [(position: Int, signature: Signature)] = []
    private var filled: [Int] = []

    /// The most pairs of matching keys that get a move each.
    private static let maxPairs = 256

    mutating func noteDeletion(of value: StoredValue, at position: Int) {
        deleted.append((position, Signature(value)))
    }

    /// Notes a write that may create a key or replace its value.
    mutating func noteFill(at position: Int) {
        if filled.last != position { filled.append(position) }
    }

    /// Returns the moves from the keys that are gone to the filled keys with matching values.
    func moves(among entries: [TransactionContext.Entry]) -> [(source: Int, destination: Int)] {
        guard !deleted.isEmpty, !filled.isEmpty else { return [] }
        var sources: [Signature: Set<Int>] = [:]
        for (position, signature) in deleted {
            if case .none = entries[position].value {
                sources[signature, default: []].insert(position)
            }
        }
        guard !sources.isEmpty else { return [] }
        var destinations: [Signature: [Int]] = [:]
        for position in Set(filled).sorted() {
            guard let value = entries[position].value else { continue }
            destinations[Signature(value), default: []].append(position)
        }
        var moves: [(source: Int, destination: Int)] = []
        for (signature, targets) in destinations {
            guard let origins = sources[signature] else { continue }
            if origins.count * targets.count <= Self.maxPairs {
                for origin in origins { for target in targets { moves.append((origin, target)) } }
            } else {
                // The first destination connects the others, so that the cost stays linear.
                for origin in origins { moves.append((origin, targets[0])) }
                for target in targets.dropFirst() { moves.append((targets[0], target)) }
            }
        }
        return moves.sorted { $0 < $1 }
    }
}
