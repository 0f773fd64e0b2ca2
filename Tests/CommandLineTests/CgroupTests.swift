import GrepvineNodeCore
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("The default limits in a container")
struct CgroupTests {
    private static let version2 = [
        "/proc/self/mountinfo": "30 25 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw\n",
        "/proc/self/cgroup": "0::/pods/a\n", "/proc/meminfo": "MemTotal:   16777216 kB\n",
        "/sys/fs/cgroup/pods/memory.max": "629145600\n",
        "/sys/fs/cgroup/pods/a/memory.max": "max\n",
    ]

    private static func version1(limit: Int) -> [String: String] {
        [
            "/proc/self/mountinfo":
                "40 36 0:36 /docker/a /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory\n",
            "/proc/self/cgroup": "5:cpu,cpuacct:/\n4:memory:/docker/a\n0::/\n",
            "/sys/fs/cgroup/memory/memory.limit_in_bytes": "\(limit)\n",
        ]
    }

    private static func maxMemory(
        _ command: String, _ arguments: [String] = [], files: [String: String]
    ) throws -> String {
        var values = try ToolRun.values(command, arguments).values
        try values.followCgroupLimit(on: ToolRun.console(files: files))
        return values.input(of: .maxMemory).value()
    }

    private static func values(_ arguments: [String], mebibytes: Int) throws -> ResolvedSettings {
        var values = try ToolRun.values("serve", arguments).values
        let files = version1(limit: mebibytes << 20)
        try values.followCgroupLimit(on: ToolRun.console(files: files))
        return values
    }

    @Test("the default follows the lowest limit of the group and its parents")
    func lowestLimit() throws {
        #expect(try Self.maxMemory("serve", files: Self.version2) == "344m")
        #expect(try Self.maxMemory("serve", files: Self.version1(limit: 8 << 30)) == "6g")
    }

    @Test("memory.high is a limit, and so is one that /proc/meminfo repeats")
    func otherLimits() throws {
        var files = Self.version2
        files["/sys/fs/cgroup/pods/a/memory.high"] = "\(512 << 20)\n"
        #expect(try Self.maxMemory("serve", files: files) == "256m")
        files = Self.version1(limit: 8 << 30)
        files["/proc/meminfo"] = "MemTotal: \(8 << 20) kB\n"
        #expect(try Self.maxMemory("serve", files: files) == "6g")
    }

    @Test(
        "the machine's memory only lowers the default",
        arguments: [(480, "240m"), (1024, "768m"), (1536, "1g"), (65_536, "1g")])
    func machine(_ mebibytes: Int, _ expected: String) throws {
        var files = Self.version1(limit: 128 << 30)
        files["/proc/meminfo"] = "MemTotal: \(mebibytes << 10) kB\n"
        #expect(try Self.maxMemory("serve", files: files) == expected)
        #expect(try Self.maxMemory("serve", ["--max-memory", "2g"], files: files) == "2g")
    }

    @Test("a flag wins, and a group without a limit leaves the default")
    func unchanged() throws {
        #expect(try Self.maxMemory("serve", ["--max-memory", "2g"], files: Self.version2) == "2g")
        #expect(try Self.maxMemory("serve", files: Self.version1(limit: .max - 4095)) == "1g")
        #expect(try Self.maxMemory("serve", files: [:]) == "1g")
    }

    @Test(
        "data gets three quarters of 1 GiB or more, and clients a quarter of the allowance",
        arguments: [
            (320, "160m", "32m"), (512, "256m", "48m"), (768, "512m", "48m"), (1024, "768m", "48m"),
            (2048, "1536m", "112m"),
        ])
    func defaults(_ mebibytes: Int, _ data: String, _ clients: String) throws {
        let values = try Self.values([], mebibytes: mebibytes)
        #expect(values.input(of: .maxMemory).text == data)
        #expect(values.input(of: .clientMemory).text == clients)
    }

    @Test("a flag for data or for clients changes the default of the other")
    func oneFlag() throws {
        let clients = try Self.values(["--client-memory", "200m"], mebibytes: 2048)
        #expect(clients.input(of: .maxMemory).text == "1184m")
        #expect(clients.input(of: .clientMemory).text == "200m")
        let large = try Self.values(["--max-memory", "1728m"], mebibytes: 2048)
        #expect(large.input(of: .clientMemory).text == "64m")
        let small = try Self.values(["--max-memory", "128m"], mebibytes: 2048)
        #expect(small.input(of: .clientMemory).text == nil)
    }

    @Test("each core gets its part of the container, less the memory of the program")
    func totalMemory() throws {
        let process = try GrepvineServerConfiguration(
            Self.values(["--cores", "2"], mebibytes: 2048))
        let limits = PerCoreNodes.configuration(of: 1, in: process, count: 2).node.limits
        #expect(limits.maxTotalMemory == 960 << 20)
        #expect(limits.maxMemory == 768 << 20)
        #expect(limits.maxClientMemory == 48 << 20)
    }

    @Test("the default of --grep-threads follows the affinity mask and the lowest CPU quota")
    func grepThreads() throws {
        func threads(_ files: [String: String], _ arguments: [String] = []) throws -> String {
            var values = try ToolRun.values("serve", arguments).values
            try values.followCgroupLimit(on: ToolRun.console(files: files))
            return values.input(of: .grepThreads).value()
        }
        var files = Self.version2
        files["/proc/self/status"] = "Cpus_allowed:\t3,000000f0\nCpus_allowed_list:\t4-7,32-33\n"
        files["/sys/fs/cgroup/pods/a/cpu.max"] = "max 100000\n"
        #expect(try threads(files, ["--max-memory", "1g"]) == "6")
        #expect(try threads(files, ["--cores", "3"]) == "2")
        files["/sys/fs/cgroup/pods/cpu.max"] = "450000 100000\n"
        #expect(try threads(files) == "3")
        #expect(try threads(files, ["--grep-threads", "12"]) == "12")
        files["/proc/self/mountinfo"] = "40 36 0:36 / /cpu ro - cgroup cgroup rw,cpu,cpuacct\n"
        files["/proc/self/cgroup"] = "5:cpu,cpuacct:/\n"
        files["/cpu/cpu.cfs_period_us"] = "50000\n"
        files["/cpu/cpu.cfs_quota_us"] = "-1\n"
        #expect(try threads(files) == "6")
        files["/cpu/cpu.cfs_quota_us"] = "250000\n"
        #expect(try threads(files) == "4")
    }

    @Test("the nodes of one process share the container's memory, with at least 16m each")
    func severalNodes() throws {
        #expect(try Self.maxMemory("dev", ["--nodes", "3"], files: Self.version2) == "100m")
        let small = Self.version1(limit: 64 << 20)
        #expect(try Self.maxMemory("serve", ["--cores", "4"], files: small) == "64m")
    }
}
