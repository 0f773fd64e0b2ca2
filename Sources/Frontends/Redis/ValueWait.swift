package import GrepvineStorage

/// Whether the next commands of a connection wait for values that are on the disk alone. Nothing of
/// them is done before, so they keep their order.
package struct ValueWait {
    private enum State {
        case none
        case found([ColdValue])
        /// Somebody reads them.
        case reading
        /// The cold values were loaded. If they are gone again by the time they are used, the node
        /// reads them itself.
        case over
    }

    private var state = State.none

    package var isOn: Bool {
        switch state {
        case .none, .over: false
        case .found, .reading: true
        }
    }

    /// Whether to look for values to wait for. Not when they have just come.
    mutating func isWorthALook() -> Bool {
        guard case .over = state else { return true }
        state = .none
        return false
    }

    /// True when there is something to wait for.
    mutating func begin(_ values: [ColdValue]) -> Bool {
        guard !values.isEmpty else { return false }
        state = .found(values)
        return true
    }

    /// For whoever reads them.
    package mutating func take() -> [ColdValue]? {
        guard case .found(let values) = state else { return nil }
        state = .reading
        return values
    }

    package mutating func end() { state = .over }
}
