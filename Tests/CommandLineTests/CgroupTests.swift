import Testing

@testable import GrepvineTools
@testable import grepvine

@Suite("The default memory limit in a container")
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
        return values.text("max-memory")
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
        #expect((values.optionalText("client-memory") ?? "unset") == expected)
    }

    @Test("the nodes of one process share the container's memory, with at least 16m each")
    func severalNodes() throws {
        #expect(try Self.maxMemory("dev", ["--nodes", "3"], files: Self.version2) == "100m")
        let small = Self.version1(limit: 64 << 20)
        #expect(try Self.maxMemory("serve", ["--cores", "4"], files: small) == "64m")
    }
}
