import GrepvineDistCore
import GrepvineStorage
import GrepvineTransport

/// The reads or writes of one frame, collected so that their records can be prefetched into the CPU
/// cache. The batch is reused, so that handling a frame does not allocate.
package struct ReplicaPrefetchBatch {
    private var items: [(id: UInt64, bytes: UnsafeRawBufferPointer)] = []
    private var keys: [RecordStore.Prefetch] = []

    package var indices: Range<Int> { items.indices }

    /// - Parameter bytes: The item's key or record within the frame, if it has one.
    mutating func append(
        _ id: UInt64, _ key: RecordStore.Prefetch,
        bytes: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
    ) {
        items.append((id, bytes))
        keys.append(key)
    }

    /// Appends the records of a client's `writeBatch`. Returns false if the body is malformed or
    /// exceeds `maxItems`.
    mutating func append(
        records body: UnsafeRawBufferPointer, maxItems: Int = .max, for store: borrowing RecordStore
    )
        -> Bool
    {
        var offset = 0
        while offset + 8 < body.count, items.count < maxItems {
            let rest = UnsafeRawBufferPointer(rebasing: body[(offset + 8)...])
            guard let record = RecordView.validated(rest, checkingCRC: false) else { return false }
            let key = RecordStore.Prefetch(store.hash(of: record), for: .write)
            append(body.word(at: offset), key, bytes: rest)
            offset += 8 + record.size
        }
        return offset == body.count
    }

    /// Appends the keys of a `versionBatch` or `readBatch` frame. Returns false if the body is
    /// malformed or exceeds `maxItems`.
    mutating func append(
        keys body: UnsafeRawBufferPointer, wantingValues: Bool, maxItems: Int = .max,
        for store: borrowing RecordStore
    ) -> Bool {
        var reader = BatchFrameReader(body)
        while items.count < maxItems, let (id, key) = reader.nextKey() {
            let hash = store.hash(of: key, partition: Slot(of: key.bytes).partition)
            append(
                id, RecordStore.Prefetch(hash, for: wantingValues ? .value : .version), bytes: key)
        }
        return reader.isAtEnd
    }

    /// Returns an item and advances prefetching. Items must be requested in order.
    func item(
        _ index: Int, in store: borrowing RecordStore
    ) -> (id: UInt64, hash: KeyHash, bytes: UnsafeRawBufferPointer) {
        keys.withUnsafeBufferPointer { store.prefetch($0, before: index) }
        return (items[index].id, keys[index].hash, items[index].bytes)
    }

    /// Moves this batch's storage into an empty batch and returns it. Assign it back after use to
    /// keep the storage.
    mutating func take() -> ReplicaPrefetchBatch {
        var batch = ReplicaPrefetchBatch()
        swap(&batch, &self)
        let keepsCapacity = batch.items.capacity < 1 << 14
        batch.items.removeAll(keepingCapacity: keepsCapacity)
        batch.keys.removeAll(keepingCapacity: keepsCapacity)
        return batch
    }
}
