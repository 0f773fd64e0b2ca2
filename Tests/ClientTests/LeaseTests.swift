import Grepvine
import GrepvineDistCore
import GrepvineTransport
import TestSupport
import Testing

@Suite("Leases", .timeLimit(.minutes(5)))
struct LeaseTests {
    private enum Step { case acquire, renew, release }

    private static func granted(_ step: Step) -> Response {
        .atomic(step == .acquire ? .status(FakeCluster.version.description) : .ok, .zero)
    }

    private static func arguments(_ exchange: FakeNode.ReceivedRequest) -> [String] {
        guard case .atomic(_, let command) = exchange.request else { return [] }
        return command.arguments.map { String(decoding: $0, as: UTF8.self) }
    }

    private static func step(_ exchange: FakeNode.ReceivedRequest) -> Step {
        let arguments = arguments(exchange)
        return arguments.contains("acquire")
            ? .acquire : arguments.contains("renew") ? .renew : .release
    }

    /// Runs `body` with a client of one node, whose reaction depends on the step of the lease.
    private func withNode(
        _ react: @escaping @Sendable (Step) -> FakeNode.Reaction,
        _ body: (GrepvineClient, FakeNode) async throws -> Void
    ) async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        cluster.onData { react(Self.step($0)) }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.timeout = .seconds(600)
        try await withGrepvineClient(configuration) { try await body($0, cluster.nodes[0]) }
    }

    /// Whether one of several runs succeeds. A lease runs on real time, so it can be lost when
    /// other tests occupy all threads for seconds.
    private func succeedsOnce(_ run: () async throws -> Bool) async throws -> Bool {
        for _ in 0..<15 where try await run() { return true }
        return false
    }

    /// Checks the error of a lease that has ended too early. On a busy machine, it can end before its
    /// body begins.
    private static func expectOutcome(_ error: GrepvineError?, hasRun: Bool) {
        #expect(error?.code == (hasRun ? .leaseLost : .conflict))
        #expect(error?.isDefinite == !hasRun)
    }

    @Test("a holder whose renewals get no reply is cancelled before its lease ends", .long)
    func unansweredRenewals() async throws {
        let react: @Sendable (Step) -> FakeNode.Reaction = {
            $0 == .renew ? .hold : .reply(Self.granted($0))
        }
        let wasCancelledInTime = try await succeedsOnce {
            let times = Journal<Instant>()
            try await withNode(react) { client, _ in
                let failure = await thrown {
                    try await client.withLease("job", ttl: .seconds(4)) { _ in
                        times.add(SystemClock.instant())
                        await times.count(2)
                        times.add(SystemClock.instant())
                    }
                }
                Self.expectOutcome(failure, hasRun: !times.all.isEmpty)
            }
            return times.all.count == 2 && times.all[1] - times.all[0] < .seconds(4)
        }
        #expect(wasCancelledInTime)
    }

    @Test("a renewal that fails with time left is retried without cancelling the holder")
    func transientFailure() async throws {
        let keptLease = try await succeedsOnce {
            let renewals = Journal<Void>()
            let react: @Sendable (Step) -> FakeNode.Reaction = { step in
                guard step == .renew else { return .reply(Self.granted(step)) }
                renewals.add(())
                guard renewals.all.count == 1 else { return .reply(Self.granted(step)) }
                return .reply(.failure(GrepvineError.notApplied(.unavailable, "no majority")))
            }
            var wasCancelled: Bool?
            try await withNode(react) { client, _ in
                wasCancelled = try? await client.withLease("job", ttl: .seconds(3)) { _ in
                    await renewals.count(3)
                    return Task.isCancelled
                }
            }
            return wasCancelled == false
        }
        #expect(keptLease)
    }

    @Test("a task cancelled while acquiring releases the lease and never runs its body")
    func cancelledWhileAcquiring() async throws {
        let react: @Sendable (Step) -> FakeNode.Reaction = {
            $0 == .acquire ? .hold : .reply(Self.granted($0))
        }
        try await withNode(react) { client, node in
            let task = Task {
                try await client.withLease("job") { _ in _ = Issue.record("the body ran") }
            }
            let held = await node.data(1)
            task.cancel()
            node.reply(try #require(held.first), Self.granted(.acquire))
            await #expect(throws: CancellationError.self) { try await task.value }
            #expect(node.data.map(Self.step) == [.acquire, .release])
        }
    }

    @Test("a lease is released when the outcome of acquiring it is unknown")
    func indefiniteAcquire() async throws {
        let unknown = Response.failure(GrepvineError(.timedOut, "no majority", isDefinite: false))
        let react: @Sendable (Step) -> FakeNode.Reaction = {
            .reply($0 == .acquire ? unknown : Self.granted($0))
        }
        try await withNode(react) { client, node in
            let failure = await thrown {
                try await client.withLease("job", acquireTimeout: .zero) { _ in }
            }
            #expect(failure?.code == .timedOut && failure?.isDefinite == true)
            #expect(node.data.map(Self.step) == [.acquire, .release])
        }
    }

    @Test("a lease is tried again after transient failures, by one holder and without a release")
    func transientAcquire() async throws {
        let failures = [
            GrepvineError(.timedOut, "no reply", isDefinite: false),
            .notApplied(.unavailable, "no majority"), .notApplied(.overloaded, "busy"),
        ]
        let attempts = Journal<Void>()
        let react: @Sendable (Step) -> FakeNode.Reaction = { step in
            attempts.add(())
            let failure = failures.dropFirst(attempts.all.count - 1).first
            return .reply(failure.map(Response.failure) ?? Self.granted(step))
        }
        try await withNode(react) { client, node in
            let sent = try await client.withLease("job", ttl: .seconds(600)) { _ in node.data }
            #expect(sent.map(Self.step) == [.acquire, .acquire, .acquire, .acquire])
            #expect(Set(sent.map { Self.arguments($0)[2] }).count == 1)
        }
    }

    /// Counter-example: A node hangs with a request to acquire. The client gets the lease from
    /// another owner, does its work and releases it. The node resumes, and takes the lease for a
    /// holder that has gone. The release therefore tells the owners to refuse that holder.
    @Test("a release voids the attempt that a hung node still has")
    func releaseAtHungNode() async throws {
        let cluster = try FakeCluster(3, replicas: 3)
        defer { cluster.stop() }
        var configuration = GrepvineClientConfiguration(seeds: cluster.seeds)
        configuration.timeout = .seconds(600)
        configuration.connectTimeout = .seconds(600)
        try await withGrepvineClient(configuration) { client in
            let name = cluster.key(ownedBy: 0)
            for node in cluster.nodes { _ = try await client.settings(of: node.address) }
            while try await client.allKeys.get(name) != Array("n1".utf8) {}
            let first = cluster.nodes[0]
            let earlier = first.data.count
            first.onRequest { _ in .hold }
            for node in cluster.nodes[1...] {
                node.onRequest { .reply(Self.granted(Self.step($0))) }
            }
            async let holder: Void = client.withLease(name, ttl: .seconds(600)) { _ in }
            await first.data(earlier + 1)
            for node in cluster.nodes[1...] { node.suspect(first) }
            try await holder
            let steps = cluster.nodes[1...].flatMap(\.data).compactMap { exchange -> LockStep? in
                guard case .atomic(_, let command) = exchange.request else { return nil }
                return LockStep(command)
            }
            #expect(steps.contains { if case .release(_, true) = $0 { true } else { false } })
        }
    }

    @Test("a TTL below one millisecond is sent as one millisecond")
    func shortTTL() async throws {
        let react: @Sendable (Step) -> FakeNode.Reaction = {
            $0 == .renew ? .hold : .reply(Self.granted($0))
        }
        try await withNode(react) { client, node in
            let entered = Journal<Void>()
            let failure = await thrown {
                try await client.withLease("job", ttl: .microseconds(900), acquireTimeout: .zero) {
                    _ in
                    entered.add(())
                    await entered.count(2)
                }
            }
            Self.expectOutcome(failure, hasRun: !entered.all.isEmpty)
            let writes = node.data.filter { Self.step($0) != .release }
            #expect(Set(writes.map { Self.arguments($0)[3] }) == ["1"])
        }
    }

    @Test(
        "a lease is renewed after cancellation until its body returns, and the result is kept",
        .long)
    func cancelledHolder() async throws {
        let react: @Sendable (Step) -> FakeNode.Reaction = { .reply(Self.granted($0)) }
        try await withNode(react) { client, node in
            let entered = Journal<Void>()
            let holder = Task {
                try await client.withLease("job", ttl: .seconds(30)) { _ in
                    entered.add(())
                    await Task { _ = await node.data(2) }.value
                    return Task.isCancelled
                }
            }
            await entered.count(1)
            holder.cancel()
            try #require(await node.data(2).count >= 2)
            #expect(try await holder.value)
            #expect(node.data.map(Self.step).suffix(2) == [.renew, .release])
        }
    }

    @Test("a lease is independent of the key and the computation of its name, and tokens rise")
    func independence() async throws {
        try await withSingleNode { client in
            let first = try await client.withLease("job", ttl: .seconds(600)) { lease in
                #expect(try await client.bytes.getOrCompute("job") { [1] } == [1])
                try await client.strings.delete("job")
                let second = await thrown {
                    try await client.withLease("job", acquireTimeout: .zero) { _ in }
                }
                #expect(second?.code == .conflict && second?.isDefinite == true)
                return lease.token
            }
            #expect(try await client.withLease("job", ttl: .seconds(600)) { $0.token } > first)
        }
    }

    /// Counter-example: A job sends its mail, and then finds its lease gone. If the error said that
    /// nothing was changed, the caller would send the mail again.
    @Test("a holder whose release finds the lease gone gets an error instead of its result")
    func lostLease() async throws {
        let react: @Sendable (Step) -> FakeNode.Reaction = {
            .reply($0 == .release ? .atomic(.null, .zero) : Self.granted($0))
        }
        try await withNode(react) { client, _ in
            let failure = await thrown {
                try await client.withLease("job", ttl: .seconds(600)) { _ in }
            }
            #expect(failure?.code == .leaseLost && failure?.isDefinite == false)
            #expect(failure?.isRetryable == false)
        }
    }

    @Test("a release that has failed twice is repeated in the background")
    func backgroundRelease() async throws {
        let cluster = try FakeCluster(1)
        defer { cluster.stop() }
        let releases = Journal<Void>()
        let refusal = Response.failure(GrepvineError.notApplied(.unavailable, "no majority"))
        cluster.onData { exchange in
            let step = Self.step(exchange)
            if step == .release { releases.add(()) }
            return .reply(step == .release ? refusal : Self.granted(step))
        }
        var configuration = GrepvineClientConfiguration.untimed(seeds: cluster.seeds)
        configuration.timeout = .seconds(1)
        try await withGrepvineClient(configuration) { client in
            try await client.withLease("job", ttl: .seconds(600), acquireTimeout: .seconds(600)) {
                _ in
            }
            let count = releases.all.count
            await releases.count(count + 1)
            #expect(releases.all.count > count)
        }
    }

    @Test("a release that fails is sent once more")
    func repeatedRelease() async throws {
        let unknown = Response.failure(GrepvineError(.timedOut, "no majority", isDefinite: false))
        let react: @Sendable (Step) -> FakeNode.Reaction = {
            .reply($0 == .release ? unknown : Self.granted($0))
        }
        try await withNode(react) { client, node in
            try await client.withLease("job", ttl: .seconds(600)) { _ in }
            #expect(node.data.map(Self.step) == [.acquire, .release, .release])
        }
    }
}
