/// Reads the process's affinity mask and the limits of its control group, as set by a container
/// runtime or systemd.
package struct ProcessLimits {
    /// Returns the contents of a file; nil if it cannot be read.
    private let read: (String) -> [UInt8]?

    package init(read: @escaping (String) -> [UInt8]?) { self.read = read }

    static var current: Self { Self { try? DurableFile.read($0, atMost: 16 << 20) } }

    /// The lowest limit of the process's group and the groups above it, in bytes. Nil if all exceed
    /// the machine's memory. In an LXC container, the limit is shown as that memory.
    package var memory: Int? {
        let files = directories(of: "memory").flatMap {
            ["\($0)/memory.max", "\($0)/memory.high", "\($0)/memory.limit_in_bytes"]
        }
        // Version 1 shows the absence of a limit as nearly `Int.max`.
        let machine = machineMemory ?? 1 << 46
        return files.flatMap(numbers).filter { $0 <= machine }.min()
    }

    /// Returns the default of `--grep-threads` for each of a process's nodes; nil without `/proc`.
    package func grepThreads(nodes: Int) -> Int? {
        let line = lines(of: "/proc/self/status").first { $0.hasPrefix("Cpus_allowed:") }
        guard let mask = line?.split(separator: ":").last else { return nil }
        let cpus = mask.compactMap { $0.hexDigitValue?.nonzeroBitCount }.reduce(0, +)
        let quotas = directories(of: "cpu").compactMap { path -> Int? in
            let files = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"]
            // The quota and the period. An unlimited quota is `max` or -1.
            let times = files.flatMap { numbers(in: "\(path)/\($0)") }.filter { $0 > 0 }
            return times.count == 2 ? times[0] / times[1] : nil
        }
        return Self.grepThreads(cpus: cpus, quota: quotas.min(), nodes: nodes)
    }

    /// Leaves one CPU of a quota to each node's thread, because throttling ignores priorities.
    static func grepThreads(cpus: Int, quota: Int?, nodes: Int) -> Int {
        let usable = if let quota, quota < cpus { quota - nodes } else { cpus }
        return max(1, min(8, usable / nodes))
    }

    private func lines(of path: String) -> [Substring] {
        String(decoding: read(path) ?? [], as: UTF8.self).split(separator: "\n")
    }

    private func numbers(in path: String) -> [Int] {
        lines(of: path).first?.split(separator: " ").compactMap { Int($0) } ?? []
    }

    private func directories(of controller: Substring) -> [String] {
        lines(of: "/proc/self/mountinfo").flatMap {
            directories(of: controller, under: $0.split(separator: " "))
        }
    }

    /// The machine's memory in bytes; nil without `/proc`.
    package var machineMemory: Int? {
        let fields = lines(of: "/proc/meminfo").first { $0.hasPrefix("MemTotal:") }?
            .split(separator: " ")
        return fields?.dropFirst().first.flatMap { Int($0) }.map { $0 << 10 }
    }

    /// Returns the directories under a mount point, from the mounted group down to the process's.
    ///
    /// - Parameter mount: The fields of a line of `mountinfo`; see proc(5).
    private func directories(of controller: Substring, under mount: [Substring]) -> [String] {
        guard let separator = mount.firstIndex(of: "-"), separator > 4, separator + 3 < mount.count
        else { return [] }
        let isV2 = mount[separator + 1] == "cgroup2"
        let isV1 =
            mount[separator + 1] == "cgroup"
            && mount[separator + 3].split(separator: ",").contains(controller)
        guard isV1 || isV2, let group = group(of: isV2 ? "" : controller) else { return [] }
        // A container often has only its own group mounted, under the group's path on the host.
        let root = mount[3].split(separator: "/")
        let names = group.starts(with: root) ? group.dropFirst(root.count) : []
        return (0...names.count).map { depth in
            ([mount[4]] + names.prefix(depth)).joined(separator: "/")
        }
    }

    /// Returns the path of the process's group for a controller, whose name is empty in version 2.
    private func group(of controller: Substring) -> [Substring]? {
        for line in lines(of: "/proc/self/cgroup") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3 else { continue }
            let controllers = fields[1].split(separator: ",", omittingEmptySubsequences: false)
            if controllers.contains(controller) { return fields[2].split(separator: "/") }
        }
        return nil
    }
}
