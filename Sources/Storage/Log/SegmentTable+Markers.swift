import GrepvineDistCore

/// The markers and the checkpoint's entries from which a restart finds the valid part of the log.
extension SegmentTable {
    var deadRecords: [UInt64: DeadRecordBitmap] {
        var dead: [UInt64: DeadRecordBitmap] = [:]
        for state in states where state.holdsFullRecords { dead[state.serial] = state.dead }
        return dead
    }

    var logEnd: LogPosition {
        LogPosition(
            nextSerial: nextSerial, head: extent(ofOpen: .new), main: extent(ofOpen: .main),
            unspillable: extent(ofOpen: .unspillable), compressed: extent(ofOpen: .compressed))
    }

    func extent(ofOpen queue: SegmentCategory) -> LogPosition.Extent {
        let number = open[queue.rawValue]
        return LogPosition.Extent(serial: states[number].serial, length: states[number].tail)
    }

    /// Marks a sync in the log, at most once per 16 KiB of a file. Without the markers, a restart
    /// would take a corrupt record anywhere after the last checkpoint for the end of the log.
    mutating func recordSync(upTo position: LogPosition) {
        if let markedSync, position.nextSerial == markedSync.nextSerial,
            position.head.length < markedSync.head.length + 16 << 10
        {
            return
        }
        guard hasRoom(forMarkerOf: LogMarker.synced(position).record.encodedSize) else { return }
        markedSync = position
        append(.synced(position))
    }

    /// Adds a segment for one large record. A marker among the new records gives its place.
    mutating func addDedicated(for size: Int, _ queue: SegmentCategory, _ mayUseReserve: Bool)
        -> Int?
    {
        let needsMarker = isPersistent && queue == .new
        if needsMarker, !hasRoom(forMarkerOf: LogMarker.linkSize) {
            guard openNext(for: LogMarker.linkSize, .new, mayUseReserve) != nil else { return nil }
        }
        let segment = MemorySegment(bytes: newSegmentSize(for: size))
        guard let number = add(segment, queue, mayUseReserve) else { return nil }
        if needsMarker { append(.includes(.init(serial: states[number].serial, length: size))) }
        return number
    }

    private func hasRoom(forMarkerOf size: Int) -> Bool {
        let number = open[SegmentCategory.new.rawValue]
        return states[number].tail + size <= states[number].capacity
    }

    /// Writes a marker to the open segment for new records, which must have room for it.
    mutating func append(_ marker: LogMarker) {
        marker.record.withSource { source in
            let address = allocate(source.size, from: open[SegmentCategory.new.rawValue])
            RecordWriter.write(source, at: bases.pointer(address))
            _ = markDead(address, source.size)
        }
    }
}
