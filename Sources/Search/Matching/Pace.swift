/// Counts work and periodically polls a callback, so that a search can be cancelled in the middle
/// of a document. A stopped matcher immediately reports no match, and the caller discards the
/// entire result.
///
/// `@unchecked Sendable` is safe because the callback is set only for the duration of one search
/// call and never crosses threads.
struct Pace: @unchecked Sendable {
    /// The work between polls. One unit is about the cost of one byte in the DFA.
    static let stride = 64 << 10

    /// The callback that returns true to stop the search.
    var isOver: (() -> Bool)? {
        didSet { isStopped = false }
    }
    private(set) var isStopped = false
    private var left = Self.stride

    /// Accounts for `work` and returns false if the search must stop.
    @inline(__always)
    mutating func goesOn(after work: Int) -> Bool {
        left &-= work
        return left > 0 ? !isStopped : ask()
    }

    private mutating func ask() -> Bool {
        left = Self.stride
        if !isStopped { isStopped = isOver?() ?? false }
        return !isStopped
    }
}
