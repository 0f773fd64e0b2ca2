import GrepvineDistCore
import GrepvineEngine
import GrepvineScan
import GrepvineStorage

extension Simulator {
    /// Checks that a lookup by prefix in a node's segments finds the same values as its key index.
    func checkPrefixLookup(on machine: SimulatedMachine) {
        let starts = workload.keys.prefix(8).map { Array($0.bytes.prefix(2)) }
        guard let process = machine.process, let prefixes = KeyPrefixes(starts) else { return }
        var lookup = PrefixLookup(prefixes, budget: 1 << 24)
        guard let found = lookup.run(in: process.node.store) else { return }
        var expected: [RecordView] = []
        _ = process.node.store.scan { record in
            if starts.contains(where: { record.key.starts(with: $0) }) { expected.append(record) }
            return true
        }
        // While a segment is being spilled, the key index points to stubs of its records.
        func values(_ records: some Sequence<RecordView>) -> [String] {
            records.filter { !$0.isTombstone }.map { "\(Array($0.key)) \($0.version)" }.sorted()
        }
        if values(found.joined()) != values(expected) {
            violations.append("a lookup by prefix on \(machine.name) differs from its key index")
        }
    }
}
