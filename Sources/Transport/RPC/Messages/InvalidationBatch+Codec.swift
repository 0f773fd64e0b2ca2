import GrepvineDistCore

/// The wire encoding of `InvalidationBatch`: the sequence number, the keys or nil for all keys, and
/// `currentAt` in microseconds.
extension MsgpackWriter {
    mutating func write(_ batch: InvalidationBatch) {
        writeArray(count: 3)
        write(batch.sequence)
        write(batch.dropsAll ? nil : batch.keys)
        write(Int64((batch.currentAt / .microseconds(1)).rounded(.down)))
    }
}

extension MsgpackReader {
    mutating func readInvalidationBatch() throws(MsgpackError) -> InvalidationBatch {
        try enterArray(3)
        var batch = InvalidationBatch(sequence: try readUInt(), currentAt: .zero)
        batch.dropsAll = try readNilIfPresent()
        if !batch.dropsAll { batch.keys = try read() }
        let microseconds = try readInt()
        guard microseconds.magnitude < 1 << 40 else { throw .invalid("a time within 12 days") }
        batch.currentAt = .microseconds(microseconds)
        return batch
    }
}
