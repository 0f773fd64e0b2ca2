import GrepvineDistCore
import GrepvineTools

/// Reads the memory limit of the process's control group, as set by a container runtime or systemd.
struct CgroupMemoryLimit {
    /// Returns the text of a file; nil if it cannot be read.
    let read: (String) -> String?

    /// The lowest limit of the process's group and the groups above it, in bytes. Nil if none is
    /// below the machine's memory.
    var bytes: Int? {
        let mounts = lines(of: "/proc/self/mountinfo").map { $0.split(separator: " ") }
        let limits = mounts.flatMap(limitFiles).compactMap {
            lines(of: $0).first.flatMap { Int($0) }
        }
        return limits.filter { $0 < machineMemory }.min()
    }

    private func lines(of path: String) -> [Substring] { read(path)?.split(separator: "\n") ?? [] }

    /// The machine's memory in bytes. Version 1 shows the absence of a limit as nearly `Int.max`.
    private var machineMemory: Int {
        let fields = lines(of: "/proc/meminfo").first { $0.hasPrefix("MemTotal:") }?
            .split(separator: " ")
        return fields?.dropFirst().first.flatMap { Int($0) }.map { $0 << 10 } ?? 1 << 46
    }

    /// Returns the limit files under a mount point, from the mounted group down to the process's.
    ///
    /// - Parameter mount: The fields of a line of `mountinfo`; see proc(5).
    private func limitFiles(_ mount: [Substring]) -> [String] {
        guard let separator = mount.firstIndex(of: "-"), separator > 4, separator + 3 < mount.count
        else { return [] }
        let isV2 = mount[separator + 1] == "cgroup2"
        let isV1 =
            mount[separator + 1] == "cgroup"
            && mount[separator + 3].split(separator: ",").contains("memory")
        guard isV1 || isV2, let group = group(of: isV2 ? "" : "memory") else { return [] }
        // A container often has only its own group mounted, under the group's path on the host.
        let root = mount[3].split(separator: "/")
        let names = group.starts(with: root) ? group.dropFirst(root.count) : []
        return (0...names.count).map { depth in
            ([mount[4]] + names.prefix(depth)).joined(separator: "/")
                + (isV2 ? "/memory.max" : "/memory.limit_in_bytes")
        }
    }

    /// Returns the path of the process's group for a controller, whose name is empty in version 2.
    private func group(of controller: Substring) -> [Substring]? {
        for line in lines(of: "/proc/self/cgroup") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3,
                fields[1].split(separator: ",", omittingEmptySubsequences: false).contains(
                    controller)
            else { continue }
            return fields[2].split(separator: "/")
        }
        return nil
    }
}

extension ResolvedSettings {
    /// Replaces the default of `--max-memory` with half of the cgroup's limit, if there is one. The
    /// other half is for the program and three times `--client-memory`, whose default is lowered
    /// if it would not fit.
    mutating func followCgroupLimit(on console: Console) throws(CommandError) {
        guard let setting = settings.first(where: { $0.flag == "max-memory" }),
            self[setting.flag]?.origin == .defaultValue
        else { return }
        let cgroup = CgroupMemoryLimit { path in
            (try? console.readFile(RawArgument(path))).map { String(decoding: $0, as: UTF8.self) }
        }
        guard let limit = cgroup.bytes else { return }
        // Each node of `dev` gets the whole setting, whereas the cores of `serve` share it.
        let nodes = self["nodes"] == nil ? 1 : integer("nodes")
        let cores = self["cores"] == nil ? 1 : integer("cores")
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
