import Foundation
import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

extension ClusterTests {
    @Suite("config check and serve", .long)
    struct ConfigCheck {
        /// Flags, a shell command that damages the files first, and a part of the refusal. The
        /// directory `d` holds a node's data, and `c` its certificates.
        private static let cases: [(flags: String, damage: String, refusal: String?)] = [
            ("--data d --tls-dir c", "", nil),
            ("--data new", "", nil),
            ("--data d --recover", "for f in $LOGS; do : > $f; done", nil),
            ("--config f", "echo '{\"expect\": 3}' > f", "--expect requires --seeds"),
            ("--config f", "echo '{\"max-memory\": 1}' > f", "did you mean `max.memory`"),
            ("--listen 0.0.0.0", "", "refusing to listen"),
            ("--cores 2", "", "requires --resp-mode cluster"),
            ("--tls-dir c", "rm c/node-key.pem", "node-key.pem"),
            ("--tls-dir c", "cp c/admin-key.pem c/node-key.pem", "node-key.pem"),
            ("--tls-dir c", "echo x > c/gossip.key", "invalid key"),
            ("--tls-dir c --advertise elsewhere", "", "not valid for elsewhere"),
            ("--data new --gossip-encryption require", "", "distinct keys"),
            ("--data no/parent", "", "cannot create"),
            ("--data c/ca.pem", "", "Not a directory"),
            ("--data link", "ln -s nowhere link", "missing directory"),
            ("--data d --cluster other", "", "belongs to the cluster"),
            ("--data d --cores 2 --resp-mode cluster", "", "created with --cores 1"),
            ("--data d", "echo x >> d/state", "state is corrupt"),
            ("--data d", "echo x > d/keyring", "keyring is corrupt"),
            ("--data d --name other", "rm d/state", "belongs to node"),
            ("--data d", "for f in $LOGS; do printf x 1<> $f; done", "corrupt header"),
        ]

        @discardableResult
        private func shell(_ script: String, in directory: String) async throws -> String {
            let run = try await ServerProcess.run("/bin/sh", ["-ec", "cd \(directory); \(script)"])
            try #require(run.code == 0, "\(script): \(run.output)")
            return run.output
        }

        /// Runs a command until it exits or listens. The code is nil in the second case.
        private func outcome(of command: String, in directory: String) async throws -> (
            code: Int32?, output: String
        ) {
            let logs = try TemporaryDirectory()
            let process = try ServerProcess(
                ["-c", "cd \(directory); exec \"$0\" \(command)", ServerProcess.binary],
                log: logs.path + "/log", executable: "/bin/sh")
            defer { process.kill9() }
            try await eventually("\(command) exits or listens") {
                process.exitCode != nil || process.logText.contains("\"listening\"")
            }
            return (process.exitCode, process.logText)
        }

        @Test("both refuse the same settings and files, and the check changes nothing")
        func sameVerdict() async throws {
            try await ProcessCluster.run(1, starting: false) { cluster in
                let root = cluster.directory.path
                try await shell("mkdir intact", in: root)
                _ = try await outcome(of: "certs create intact/c --hosts a", in: root)
                cluster.plans[0].arguments += ["--data", root + "/intact/d"]
                try cluster.start(0)
                try await cluster.waitReady()
                _ = try cluster.redis(0).call("SET", "k", "v")
                let beside = "config check --data intact/d --port \(cluster.plans[0].address.port)"
                #expect(try await outcome(of: beside, in: root).code == 0)
                cluster.kill9(0)
                try await shell("rm -f intact/d/reserve intact/d/records/*reserve", in: root)
                let first = try LoopbackPort.consecutive(of: 6)
                let ports = "--port \(first[0]) --resp-port \(first[2]) --http-port \(first[4])"
                for (flags, damage, refusal) in Self.cases {
                    try await compare("\(flags) \(ports)", damage, refusal, in: root)
                }
            }
        }

        private func compare(
            _ flags: String, _ damage: String, _ refusal: String?, in root: String
        ) async throws {
            let list = "find . -printf '%p %s %C@\\n' | sort"
            let prepare = "rm -rf case; cp -r --sparse=always intact case; cd case"
            let before = try await shell(
                "\(prepare); LOGS=$(ls d/records/*.records)\n\(damage)\n\(list)", in: root)
            let check = try await outcome(of: "config check \(flags)", in: root + "/case")
            #expect(try await shell(list, in: root + "/case") == before, "\(flags)")
            let serve = try await outcome(of: "serve \(flags)", in: root + "/case")
            if let refusal {
                #expect(check.code == 2 && check.output.contains(refusal), "\(flags): \(check)")
                #expect(serve == check, "\(flags)")
            } else {
                #expect(check.code == 0 && serve.code == nil, "\(flags): \(check) \(serve)")
            }
        }
    }
}
