import GrepvineDistCore
import GrepvineServer
import GrepvineTools

extension ResolvedSettings {
    /// Replaces the default of `--max-memory` with half of the cgroup's limit, if there is one. The
    /// other half is for the program and three times `--client-memory`, whose default is lowered
    /// if it would not fit. Also derives the default of `--grep-threads` from the CPU limits.
    mutating func followCgroupLimit(on console: Console) throws(CommandError) {
        guard accepts(.maxMemory) else { return }
        let limits = ProcessLimits { try? console.readFile(RawArgument($0)) }
        let nodes = accepts(.nodeCount) ? self[.nodeCount] : 1
        let cores = accepts(.cores) ? self[.cores] : 1
        if !isSet(.grepThreads), let count = limits.grepThreads(nodes: nodes * cores) {
            try set(.grepThreads, to: RawArgument(String(count)), from: .defaultValue)
        }
        guard origin(of: .maxMemory) == .defaultValue, let limit = limits.memory else { return }
        // Each node of `dev` gets the whole setting, whereas the cores of `serve` share it.
        let mebibytes = max(16 * cores, (limit / 2 / nodes) >> 20)
        try set(.maxMemory, to: RawArgument(ByteSizeFormat.text(mebibytes << 20)), from: .cgroup)
        let budget = (((limit / nodes) >> 20) - mebibytes - 64) / 3
        guard budget < 64, !isSet(.clientMemory) else { return }
        let size = ByteSizeFormat.text(max(32 * cores, budget) << 20)
        try set(.clientMemory, to: RawArgument(size), from: .cgroup)
    }
}
