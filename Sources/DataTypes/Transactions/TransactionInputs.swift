package import GrepvineDistCore

/// The keys and chunks that a transaction has read, and their values.
package struct TransactionInputs: Sendable {
    private(set) var keys: OrderedKeySet
    /// The value of each of `keys`; nil for a key that does not exist.
    private(set) var values: [StoredValue?]

    /// Takes the slots of an attempt without hashing their keys again, and adds `others`.
    package init(
        _ others: [GrepvineKey: StoredValue?] = [:], keys: OrderedKeySet = OrderedKeySet(),
        values: [StoredValue?] = []
    ) {
        self.keys = keys
        self.values = values
        for (key, value) in others { set(key, to: value) }
    }

    package var count: Int { values.count }

    /// Returns `.none` for a key that has not been read.
    package subscript(key: GrepvineKey) -> StoredValue?? {
        keys.position(of: key).map { values[$0] }
    }

    package mutating func set(_ key: GrepvineKey, to value: StoredValue?) {
        if let position = keys.position(of: key) {
            values[position] = value
        } else {
            keys.insert(key)
            values.append(value)
        }
    }
}
