import GrepvineDistCore
import GrepvineEngine
import GrepvineReplication
import GrepvineStorage

/// Runs and checks the compression of values (docs/design/storage.md).
extension Simulator {
    func compress(_ index: Int, boot: Int, _ job: CompressionJob) {
        drive(index, boot: boot) { $0.handle(.compressed(job.run()), at: $1) }
        if compressionRandom.oneIn(32) { checkCompression(on: machines[index]) }
    }

    /// Returns a stored record as it was written. An unreadable record is a violation.
    func original(of view: RecordView, in process: SimulatedProcess) -> Record {
        if let original = process.node.store.original(of: view) { return original.record }
        let key = Key(Array(view.key))
        violations.append("\(process.node.configuration.name) cannot read its value of \(key)")
        return .tombstone(key, view.version)
    }

    /// Checks that every compressed record decodes, and that the statistics match the records.
    func checkCompression(on machine: SimulatedMachine) {
        guard plan.hasCompression, let process = machine.process else { return }
        let statistics = process.node.store.statistics
        var found = statistics.compression
        (found.values, found.savedBytes) = (0, 0)
        _ = process.node.store.scan { view in
            guard view.isCompressed else { return true }
            _ = original(of: view, in: process)
            found.values += 1
            found.savedBytes += view.originalSize - view.size
            if view.isStub { count("compression with spilling") }
            if view.contentType.isChunk { count("compression with chunks") }
            return true
        }
        if found != statistics.compression {
            violations.append("\(machine.name) reports \(statistics.compression) but has \(found)")
        }
        if found.dictionaries > 0 { countIfCompressed("dictionary", on: machine) }
        if found.inlineBytes > 0 { countIfCompressed("waiting write", on: machine) }
        if statistics.evictions.total > 0 { countIfCompressed("eviction", on: machine) }
    }

    /// Counts an event in the coverage if the machine holds compressed values.
    func countIfCompressed(_ event: String, on machine: SimulatedMachine) {
        guard plan.hasCompression, let process = machine.process else { return }
        if process.node.store.statistics.compression.values > 0 {
            count("compression with \(event)")
        }
    }
}
