package import GrepvineStorage

/// Tracks a connection's wait for cold values to be loaded from disk. None of the upcoming commands
/// runs in the meantime, which preserves their order.
package struct ValueWait {
    private enum State {
        case none
        case found([ColdValue])
        /// The runtime is reading the values from disk.
        case reading
        /// The values were loaded. If one is spilled again before it is used, the node reads it
        /// from disk itself.
        case over
    }

    private var state = State.none

    package var isOn: Bool {
        switch state {
        case .none, .over: false
        case .found, .reading: true
        }
    }

    /// Returns true if the upcoming commands should be checked for cold values. Returns false once
    /// after a load, so that the commands make progress.
    mutating func isWorthALook() -> Bool {
        guard case .over = state else { return true }
        state = .none
        return false
    }

    /// Starts waiting for `values`. Returns false if there are none.
    mutating func begin(_ values: [ColdValue]) -> Bool {
        guard !values.isEmpty else { return false }
        state = .found(values)
        return true
    }

    /// Returns the values that the runtime must load, once per wait.
    package mutating func take() -> [ColdValue]? {
        guard case .found(let values) = state else { return nil }
        state = .reading
        return values
    }

    package mutating func end() { state = .over }
}
