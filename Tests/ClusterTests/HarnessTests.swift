import Glibc
import Testing

extension ClusterTests {
    @Suite("Failures that the harness of the cluster tests reports")
    struct Harness {
        private static func failure(of wait: () async throws -> Void) async -> String {
            do { try await wait() } catch { return "\(error)" }
            return "no failure"
        }

        @Test("the wait for a node that has exited ends with its exit status and its last words")
        func exit() async throws {
            try await ProcessCluster.run(1, arguments: ["--no-such-flag"], starting: false) {
                cluster in
                try cluster.start(0)
                let text = await Self.failure { try await cluster.waitReady() }
                #expect(text.hasPrefix("n1 exited with status 2: "))
                #expect(cluster.state(of: 0) == "n1 has exited with status 2")
            }
        }

        @Test("the wait for a node that runs ends with its last answer to /readyz")
        func notReady() async throws {
            try await ProcessCluster.run(3, starting: false) { cluster in
                try cluster.start(0)
                try await eventually("n1 listens") { try cluster.http(0, "/livez").status == 200 }
                let text = await Self.failure {
                    try await cluster.waitReady([0], within: .milliseconds(100))
                }
                #expect(text.contains("n1 is ready: /readyz answers 503 "))
                #expect(cluster.state(of: 0).hasPrefix("n1 answers /readyz with 503 "))
            }
        }

        @Test("a wait does not report an error that a later poll no longer had")
        func outdatedError() async {
            var polls = 0
            let text = await Self.failure {
                try await eventually("never", within: .milliseconds(100)) { () -> Bool in
                    polls += 1
                    if polls == 1 { throw HarnessError("connection refused") }
                    return false
                }
            }
            #expect(text.hasSuffix(": never"))
        }

        @Test("a node that exits with an error ends any wait, also outside a cluster")
        func failingExit() async throws {
            let directory = try TemporaryDirectory()
            let node = try ServerProcess(["serve", "--no-such-flag"], log: directory.path + "/log")
            defer { node.kill9() }
            try node.watch(as: "the node")
            let text = await Self.failure { try await eventually("never") { false } }
            let lastLine = try #require(node.logText.split(separator: "\n").last)
            #expect(text == "the node exited with status 2: \(lastLine)")
        }

        @Test("a node that its test has stopped or killed ends no wait")
        func expectedEnds() async throws {
            try await ProcessCluster.run(2, arguments: ["--leave-timeout", "off"]) { cluster in
                cluster.kill9(0)
                let stopping = try cluster.process(1)
                stopping.signal(SIGTERM)
                // Unlike `exitCode`, this leaves the process for the watch to find.
                var info = siginfo_t()
                try await eventually("n2 exits") {
                    waitid(P_PID, id_t(stopping.pid), &info, WEXITED | WNOHANG | WNOWAIT) == 0
                        && info.si_code == CLD_EXITED
                }
                #expect(try await eventually("n2 has a status") { stopping.exitCode } == 0)
            }
        }

        // The kernel sends SIGKILL to a process that has run out of memory.
        @Test("a crash of a node ends any wait", arguments: [SIGTRAP, SIGKILL])
        func crash(signal: Int32) async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                // The Swift runtime's crash handler would print a backtrace and then continue.
                cluster.plans[0].environment["SWIFT_BACKTRACE"] = "enable=no"
                try cluster.start(0)
                try await cluster.waitReady()
                // SIGABRT would not arrive: the node inherits the signal mask of this thread.
                try cluster.process(0).signal(signal)
                let text = await Self.failure { try await eventually("never") { false } }
                #expect(text == "n1 was ended by signal \(signal)")
            }
        }
    }
}
