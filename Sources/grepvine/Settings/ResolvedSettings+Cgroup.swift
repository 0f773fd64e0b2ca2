import GrepvineDistCore
import GrepvineServer
import GrepvineTools

extension ResolvedSettings {
    /// Replaces the default of `--max-memory` with half of the cgroup's limit, if there is one. The
    /// other half is for the program and three times `--client-memory`, whose default is lowered
    /// if it would not fit. Also derives the default of `--grep-threads` from the CPU limits.
    mutating func followCgroupLimit(on console: Console) throws(CommandError) {
        guard let setting = settings.first(where: { $0.flag == "max-memory" }) else { return }
        let limits = ProcessLimits { try? console.readFile(RawArgument($0)) }
        let nodes = self["nodes"] == nil ? 1 : integer("nodes")
        let cores = self["cores"] == nil ? 1 : integer("cores")
        if let threads = settings.first(where: { $0.flag == "grep-threads" }),
            self[threads.flag] == nil, let count = limits.grepThreads(nodes: nodes * cores)
        {
            try set(threads, to: RawArgument(String(count)), from: .defaultValue)
        }
        guard self[setting.flag]?.origin == .defaultValue, let limit = limits.memory else { return }
        // Each node of `dev` gets the whole setting, whereas the cores of `serve` share it.
        let mebibytes = max(16 * cores, (limit / 2 / nodes) >> 20)
        try set(setting, to: RawArgument(ByteSizeFormat.text(mebibytes << 20)), from: .cgroup)
        let budget = (((limit / nodes) >> 20) - mebibytes - 64) / 3
        guard budget < 64, let clients = settings.first(where: { $0.flag == "client-memory" }),
            optionalText(clients.flag) == nil
        else { return }
        let size = ByteSizeFormat.text(max(32 * cores, budget) << 20)
        try set(clients, to: RawArgument(size), from: .cgroup)
    }
}
