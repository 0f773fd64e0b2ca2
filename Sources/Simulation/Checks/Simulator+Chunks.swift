import GrepvineDataTypes
import GrepvineDistCore
import GrepvineEngine
import GrepvineStorage

/// Checks that chunks have the lifetime of their collection (docs/design/data-types.md).
extension Simulator {
    /// Waits until every live root on every node has all of its chunks and no other chunk remains.
    /// The wait covers the chunks of failed writers, which only a periodic scan collects.
    func checkChunks() {
        guard plan.hasLedger || plan.hasRedisClients else { return }
        let end = now + 60 * Self.second
        while let mismatch = machines.lazy.compactMap(chunkMismatch).first {
            guard now < end else { return violations.append("chunks: \(mismatch)") }
            run(until: now + Self.second)
        }
    }

    /// Describes a collection whose stored chunks differ from those that its root lists. Scans the
    /// records, because the store's own directory of chunks could be wrong.
    private func chunkMismatch(on machine: SimulatedMachine) -> String? {
        guard let process = machine.process else { return nil }
        let time = process.node.now.wall
        var (listed, stored): (Set<Key>, Set<Key>) = ([], [])
        for partition in Partition.all where process.node.store.digest(of: partition) != .empty {
            _ = process.node.store.scan(in: partition) { view in
                guard view.isLive(at: time) else { return true }
                if view.contentType.isChunk { stored.insert(Key(Array(view.key))) }
                guard view.contentType.isChunked else { return true }
                let root = view.record
                for name in ChunkedList.names(in: root.value) {
                    listed.insert(InternalKey.chunk(name, of: root.key))
                }
                return true
            }
        }
        guard let chunk = listed.symmetricDifference(stored).min() else { return nil }
        let collection = InternalKey.parseChunk(chunk.bytes)?.collection ?? chunk
        return listed.contains(chunk)
            ? "\(machine.name) lacks a chunk of \(collection)"
            : "\(machine.name) has an unreferenced chunk of \(collection)"
    }

    /// Whether some owner stores the key as a chunked collection.
    func isChunked(_ key: Key) -> Bool {
        machines.compactMap(\.process).contains {
            $0.node.store.find(key)?.contentType.isChunked ?? false
        }
    }
}
