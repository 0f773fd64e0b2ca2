import GrepvineDistCore
import GrepvineNodeCore
import GrepvineServer
import GrepvineTools

extension ResolvedSettings {
    /// Derives the defaults of `--max-memory`, `--client-memory` and `--grep-threads` from the
    /// limits of the cgroup, if it has any. The machine's memory can only lower a default, because
    /// other programs may need it too.
    mutating func followCgroupLimit(on console: Console) throws(CommandError) {
        guard accepts(.maxMemory) else { return }
        let limits = ProcessLimits { try? console.readFile(RawArgument($0), 16 << 20) }
        let nodes = accepts(.nodeCount) ? self[.nodeCount] : 1
        let cores = accepts(.cores) ? self[.cores] : 1
        if !isSet(.grepThreads), let count = limits.grepThreads(nodes: nodes * cores) {
            try set(.grepThreads, to: RawArgument(String(count)), from: .defaultValue)
        }
        if let limit = limits.memory {
            return try divideMemory(perNode: limit / nodes / cores, cores: cores, from: .cgroup)
        }
        guard let machine = limits.machineMemory, origin(of: .maxMemory) == .defaultValue else {
            return
        }
        let size = machine / nodes / cores
        let usual: Int = input(of: .maxMemory).value()
        if MemoryAllowance.storeLimit(inContainer: size, clientMemory: nil) * cores < usual {
            try divideMemory(perNode: size, cores: cores, from: .defaultValue)
        }
    }

    /// Divides the memory of each node. A node of `dev` gets the whole of a setting, whereas the
    /// cores of `serve` share it.
    private mutating func divideMemory(perNode size: Int, cores: Int, from source: SettingOrigin)
        throws(CommandError)
    {
        func text(_ bytes: Int) -> RawArgument {
            RawArgument(ByteSizeFormat.text(((bytes >> 20) << 20) * cores))
        }
        func perCore(_ setting: Setting) -> Int {
            let bytes: Int = input(of: setting).value()
            return bytes / cores
        }
        let clients = isSet(.clientMemory) ? perCore(.clientMemory) : nil
        if origin(of: .maxMemory) == .defaultValue {
            let bytes = MemoryAllowance.storeLimit(inContainer: size, clientMemory: clients)
            try set(.maxMemory, to: text(max(16 << 20, bytes)), from: source)
        }
        let total = size - MemoryAllowance.programBytes
        totalMemory = total * cores
        var usual = NodeLimits()
        usual.maxMemory = perCore(.maxMemory) * cores
        let budget = MemoryAllowance.clientMemory(of: total - perCore(.maxMemory))
        guard clients == nil, budget * cores < usual.clientMemory else { return }
        try set(.clientMemory, to: text(budget), from: source)
    }
}
