/// The time for which the event loop may start slow work before it polls again
/// (docs/design/node.md). Times are in nanoseconds, because arithmetic on a `Duration` is too slow
/// here.
package final class TimeSlice {
    package static let length: Int64 = 5_000_000
    /// The size in bytes up to which a command or a value is quick to process.
    package static let quickSize = 4 << 10

    /// A monotonic clock that advances while the node computes. By default no time passes.
    package var clock: () -> Int64 = { 0 }
    private var end = Int64.max
    /// The work that waits for a later slice, oldest first.
    package var deferred: ArraySlice<(event: ComponentEvent, span: OpenSpan?)> = []

    /// The time that is left; negative after an overrun.
    package var remaining: Int64 { end - clock() }
    package var isOver: Bool { clock() >= end }

    package func begin() { end = clock() + Self.length }
    package func finish() { end = 0 }

    /// Counts the evaluation of a value now, because it cannot be put off once it has been read.
    package func charge(bytes: Int) { end -= 4 * Int64(bytes) }
}

extension NodeContext {
    /// Whether performing the pending effects takes a slice, as after messages to many subscribers.
    package var hasManyEffects: Bool { effects.count > 50_000 }

    /// Delivers an event in a later `TimeSlice`.
    package func postpone(_ event: ComponentEvent) {
        slice.deferred.append((event, currentSpan))
    }

    /// Returns the oldest postponed event with its span, unless the slice is over.
    package func takePostponed() -> (event: ComponentEvent, span: OpenSpan?)? {
        guard let (event, span) = slice.deferred.first, !slice.isOver, !hasManyEffects else {
            return nil
        }
        // An array slice keeps its removed elements alive, and this one may hold a large value.
        slice.deferred[slice.deferred.startIndex] = (.metadataChanged, nil)
        slice.deferred.removeFirst()
        if slice.deferred.isEmpty { slice.deferred = [] }
        return (event, span?.isOpen == true ? span : nil)
    }
}
