/// Checks the history of a collection whose elements are unique: every acknowledged element stays
/// until one command removes it, and a read returns each element once. The collection may span
/// several keys, between which elements move.
package struct CollectionChecker {
    private struct Element {
        let began: Int
        /// When a reply first showed that the element had been added.
        var acknowledged = Int.max
        var hasFailed = false
        /// When the command that returned the element as removed was invoked and completed.
        var removal: (began: Int, ended: Int)?
    }

    private struct Read {
        let began: Int
        let ended: Int
        let found: Set<Int>
    }

    /// Whether keys may be evicted, in which case any element may disappear.
    private let allowsEviction: Bool
    private var elements: [Element] = []
    private var reads: [Read] = []
    /// The most elements that each removal without a known result may have taken, by the time of
    /// its invocation.
    private var unknownRemovals: [Int: Int] = [:]
    /// When FLUSHALL was invoked and acknowledged.
    private var flush = (began: Int.max, ended: Int.max)
    private var anomalies: [String] = []
    /// Logical time, advanced by every invocation and completion.
    private var eventIndex = 0

    package init(allowsEviction: Bool = false) { self.allowsEviction = allowsEviction }

    package var elementCount: Int { elements.count }

    private mutating func tick() -> Int {
        eventIndex += 1
        return eventIndex
    }

    /// Records the invocation of a command that adds `count` elements, and returns their numbers.
    package mutating func beginAdd(_ count: Int) -> Range<Int> {
        let element = Element(began: tick())
        elements += repeatElement(element, count: count)
        return elements.count - count..<elements.count
    }

    /// Records that elements were added or definitely not added.
    package mutating func endAdd(_ added: Range<Int>, wasApplied: Bool) {
        let now = tick()
        for number in added {
            elements[number].hasFailed = !wasApplied
            if wasApplied { acknowledge(number, at: now) }
        }
    }

    /// Records the invocation of a command that removes and returns up to `limit` elements, or all
    /// if `limit` is nil. Returns the number to pass to `endRemoval`.
    package mutating func beginRemoval(limit: Int?) -> Int {
        let now = tick()
        unknownRemovals[now] = limit ?? Int(Int32.max)
        return now
    }

    /// Records the elements that a removal returned; none if it definitely failed.
    package mutating func endRemoval(_ began: Int, found: [Int]) {
        unknownRemovals[began] = nil
        let now = tick()
        for number in observe(found, at: now) {
            if elements[number].removal != nil {
                anomalies.append("element \(number) was removed twice")
            }
            elements[number].removal = (began, now)
        }
    }

    /// Records the invocation of a read of all elements. Returns the number to pass to `endRead`.
    package mutating func beginRead() -> Int { tick() }

    package mutating func endRead(_ began: Int, found: [Int]) {
        let now = tick()
        reads.append(Read(began: began, ended: now, found: Set(observe(found, at: now))))
    }

    package mutating func beginFlush() { flush.began = min(flush.began, tick()) }

    package mutating func endFlush() { flush.ended = tick() }

    private mutating func acknowledge(_ number: Int, at time: Int) {
        elements[number].acknowledged = min(elements[number].acknowledged, time)
    }

    /// Returns the distinct elements of a reply that some client has tried to add.
    private mutating func observe(_ found: [Int], at time: Int) -> [Int] {
        let known = Set(found).filter(elements.indices.contains).sorted()
        if known.count < found.count {
            anomalies.append("the reply \(found) has a duplicate or unknown element")
        }
        for number in known { acknowledge(number, at: time) }
        return known
    }

    /// Returns the anomalies in the history.
    package func violations() -> [String] {
        let aborted = elements.indices.filter {
            elements[$0].hasFailed && elements[$0].acknowledged < .max
        }
        return anomalies + reads.flatMap(violations)
            + (aborted.isEmpty ? [] : ["elements \(aborted) exist although adding them failed"])
    }

    private func violations(of read: Read) -> [String] {
        var anomalies: [String] = []
        let stale = read.found.filter { isGone(elements[$0], before: read) }.sorted()
        if !stale.isEmpty { anomalies.append("a read returned the removed elements \(stale)") }
        let explained = unknownRemovals.reduce(0) { $0 + ($1.key < read.ended ? $1.value : 0) }
        guard !allowsEviction, explained < elements.count else { return anomalies }
        let lost = elements.indices.filter {
            isExpected(elements[$0], in: read) && !read.found.contains($0)
        }
        if lost.count > explained {
            anomalies.append(
                "a read lacks the elements \(lost); removals with unknown outcomes explain at most"
                    + " \(explained)")
        }
        return anomalies
    }

    private func isGone(_ element: Element, before read: Read) -> Bool {
        element.removal?.ended ?? .max < read.began
            || element.acknowledged < flush.began && flush.ended < read.began
    }

    private func isExpected(_ element: Element, in read: Read) -> Bool {
        element.acknowledged < read.began && element.removal?.began ?? .max > read.ended
            && (read.ended < flush.began || flush.ended < element.began)
    }
}
