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

    @Test("the default is half of the lowest limit of the group and its parents")
    func half() throws {
        #expect(try Self.maxMemory("serve", files: Self.version2) == "300m")
        #expect(try Self.maxMemory("serve", files: Self.version1(limit: 8 << 30)) == "4g")
    }

    @Test("a flag wins, and a group without a limit leaves the default")
    func unchanged() throws {
        #expect(try Self.maxMemory("serve", ["--max-memory", "2g"], files: Self.version2) == "2g")
        #expect(try Self.maxMemory("serve", files: Self.version1(limit: .max - 4095)) == "1g")
        #expect(try Self.maxMemory("serve", files: [:]) == "1g")
    }

    @Test(
        "a small container lowers the default of the client memory",
        arguments: [(256, "32m"), (416, "48m"), (512, "unset")])
    func clientMemory(_ mebibytes: Int, _ expected: String) throws {
        var values = try ToolRun.values("serve", []).values
        let files = Self.version1(limit: mebibytes << 20)
        try values.followCgroupLimit(on: ToolRun.console(files: files))
        #expect((values.input(of: .clientMemory).text ?? "unset") == expected)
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
