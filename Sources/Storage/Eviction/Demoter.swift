import GrepvineDistCore

/// Witnesses (rule E3, docs/design/witnesses.md). A store that needs room first *demotes* the values
/// that another owner holds. A witness replaces its value in the way that compaction moves a record,
/// so versions and digests do not change.
///
/// The demoter passes once over each sealed segment up to `mark`, oldest first. The `Evictor` runs
/// it only while the store needs room.
final class Demoter {
    /// The partitions whose values another owner holds.
    private(set) var partitions = PartitionSet()
    /// Whether `partitions` has any.
    private(set) var isEnabled = false
    private var mark = DemotionMark.start
    /// The segment being scanned; number 0 for none. The serial detects reuse of the number.
    private var current: (number: Int, serial: UInt64) = (0, 0)
    /// The store's next serial number when no segment was due. A new segment resumes the search.
    private var exhaustedAt: UInt64 = 0

    /// Allows the demotion of the values that these partitions had at the mark, and of no others.
    func allow(in new: PartitionSet, upTo newMark: DemotionMark, in store: inout RecordStore) {
        var added = new
        added.subtract(partitions)
        partitions = new
        isEnabled = !new.isEmpty
        mark = newMark
        exhaustedAt = 0
        // Earlier passes have left the values of the added partitions alone.
        if !added.isEmpty { store.segments.restartDemotion() }
    }

    /// Ends demotion in all other partitions.
    func restrict(to allowed: PartitionSet) {
        partitions.formIntersection(allowed)
        isEnabled = !partitions.isEmpty
    }

    /// Demotes what it can of the next few records. Returns the bytes scanned; nil if no segment is
    /// due.
    func step(in store: inout RecordStore) -> Int? {
        guard let number = nextSegment(in: store.segments) else { return nil }
        let start = store.segments.states[number].demotedEnd
        let queue = store.segments.states[number].queueForSmallerRecords
        var group = store.group(in: number, from: start)
        store.segments.didDemote(in: number, upTo: group.end)
        if !store.segments.states[number].awaitsDemotion { store.compressor.didDemoteSegment() }
        for position in 0..<group.count {
            let (address, hash) = group[position]
            let record = store.segments.bases.record(address)
            guard isAllowed(record, in: store), let slot = store.index.slot(at: address, hash)
            else {
                continue
            }
            demote(record, slot, to: queue, in: &store)
        }
        return group.end - start
    }

    /// Demotes a value that the eviction scan has kept.
    @inline(__always)
    func demoteIfAllowed(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        in store: inout RecordStore
    ) {
        if isAllowed(record, in: store) { demote(record, slot, to: queue, in: &store) }
    }

    /// Whether most of a segment's values are about to be demoted, and so not worth compressing.
    func expectsDemotion(of state: SegmentState, in store: borrowing RecordStore) -> Bool {
        guard state.queue == .new, state.awaitsDemotion, isEnabled, store.hasWitnesses else {
            return false
        }
        return store.usedBytes > store.evictionThresholds.soft - store.capacity / 16
    }

    /// Returns the witness of a value; nil if the value is corrupt.
    static func makeWitness(of record: RecordView, in store: borrowing RecordStore) -> Witness? {
        store.original(of: record).map { Witness(of: $0.value.bytes) }
    }

    @inline(__always)
    private func isAllowed(_ record: RecordView, in store: borrowing RecordStore) -> Bool {
        guard isEnabled, partitions.contains(record.partition), record.clock <= mark.clock else {
            return false
        }
        return record.mayBecomeWitness(minLength: store.configuration.minWitnessLength)
    }

    /// Replaces a value by its witness, unless it is popular or there is no space.
    private func demote(
        _ record: RecordView, _ slot: UnsafeMutablePointer<UInt64>, to queue: SegmentCategory,
        in store: inout RecordStore
    ) {
        guard !slot.isPopular, let witness = Self.makeWitness(of: record, in: store),
            let address = store.segments.append(record.witnessSize, to: queue)
        else { return }
        record.write(witness, at: store.segments.bases.pointer(address))
        store.exchangeForm(of: record, in: slot, for: address)
    }

    /// Returns the number of the segment with which to continue; nil if all have been scanned.
    private func nextSegment(in segments: borrowing SegmentTable) -> Int? {
        guard exhaustedAt != segments.nextSerial else { return nil }
        let number = segments.number(current.number, ifSerialIs: current.serial)
        if segments.states[number].awaitsDemotion { return number }
        let states = segments.states
        let seals = mark.seals
        let due = states.indices.lazy.filter {
            !states[$0].isOpen && states[$0].awaitsDemotion && states[$0].sealNumber <= seals
        }
        let oldest = due.min { states[$0].queuePosition < states[$1].queuePosition }
        current = (oldest ?? 0, states[oldest ?? 0].serial)
        if oldest == nil { exhaustedAt = segments.nextSerial }
        return oldest
    }
}
