/// Priority queue of scheduled events, implemented as a binary heap. Events are ordered by time and
/// then by insertion order, so ties are broken deterministically.
struct EventQueue<Event> {
    /// A heap element. It refers to its event by slot, because events are too large to move
    /// cheaply.
    private struct Entry {
        let time: Int64
        let sequence: UInt64
        let slot: Int

        func isBefore(_ other: Entry) -> Bool {
            time != other.time ? time < other.time : sequence < other.sequence
        }
    }

    private var heap: [Entry] = []
    private var events: [Event?] = []
    /// Reusable slots in `events`.
    private var freeSlots: [Int] = []
    private var scheduled: UInt64 = 0

    var count: Int { heap.count }

    /// Time of the next event in nanoseconds; nil if the queue is empty.
    var nextTime: Int64? { heap.first?.time }

    mutating func add(_ event: Event, at time: Int64) {
        scheduled += 1
        heap.append(Entry(time: time, sequence: scheduled, slot: store(event)))
        var child = heap.count - 1
        while child > 0 {
            let parent = (child - 1) / 2
            guard heap[child].isBefore(heap[parent]) else { return }
            heap.swapAt(child, parent)
            child = parent
        }
    }

    private mutating func store(_ event: Event) -> Int {
        guard let slot = freeSlots.popLast() else {
            events.append(event)
            return events.count - 1
        }
        events[slot] = event
        return slot
    }

    mutating func next() -> (time: Int64, event: Event)? {
        guard let first = heap.first else { return nil }
        let last = heap.removeLast()
        if !heap.isEmpty {
            heap[0] = last
            siftDown()
        }
        freeSlots.append(first.slot)
        return events[first.slot].take().map { (first.time, $0) }
    }

    private mutating func siftDown() {
        var parent = 0
        while true {
            var smallest = parent
            for child in [2 * parent + 1, 2 * parent + 2] where child < heap.count {
                if heap[child].isBefore(heap[smallest]) { smallest = child }
            }
            guard smallest != parent else { return }
            heap.swapAt(parent, smallest)
            parent = smallest
        }
    }
}
