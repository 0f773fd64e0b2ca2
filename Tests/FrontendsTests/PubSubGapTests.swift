import GrepvineDistCore
import GrepvineGossip
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineServices
@testable import NodeTestSupport

@Suite("A subscriber gets every message, or is disconnected (I5)")
struct PubSubGapTests {
    /// The subscriber is the cluster's client, on the first node. The second node is the master.
    private let cluster = ThreeNodeCluster()

    /// A peer can be a master only if gossip knows it.
    init() {
        for test in cluster.nodes { announcePeers(to: test) { _ in 0 } }
    }

    private func announcePeers(
        to test: TestNode, liveness: MemberStatus.Liveness = .dead, bootEpoch: (NodeID) -> UInt64
    ) {
        let updates = test.node.peers.all.map {
            MembershipUpdate(
                id: $0.id, name: $0.name, address: $0.address,
                state: MemberState(bootEpoch: bootEpoch($0.id), incarnation: 0, liveness: liveness))
        }
        let context = test.node.context
        let known = context.gossip
        context.gossip = Membership(
            identity: MemberIdentity(id: context.id, bootEpoch: context.bootEpoch),
            name: context.configuration.name, address: context.configuration.address,
            cluster: context.configuration.cluster, metadata: known.member(context.id)!.metadata,
            configuration: known.configuration, seeds: [], seed: 1)
        test.node.context.updateGossip { $0.restoreMembers(updates, now: $1) }
    }

    private func subscribe(to channel: String) {
        _ = cluster.call([["SUBSCRIBE", channel]])
    }

    private func publish(_ text: String) {
        cluster.nodes[1].change {
            $0.pubSub.publish(Array(text.utf8), to: Array("news".utf8), nil, $0.context)
        }
        _ = cluster.exchange()
    }

    private func publishUnheard() {
        cluster.isolated = [0]
        publish("lost")
        cluster.isolated = []
    }

    /// Reports to the other nodes that the master's connections have closed.
    private func failMaster() {
        cluster.isolated = [1]
        for test in [cluster.nodes[0], cluster.nodes[2]] {
            test.node.handle(.linkDown(cluster.nodes[1].node.id), at: test.now)
        }
    }

    @Test("no message is delivered after a gap")
    func gap() {
        subscribe(to: "news")
        publish("first")
        #expect(cluster.client.proceed().hasSuffix("first\r\n") && !cluster.client.isClosed)
        publishUnheard()
        publish("third")
        #expect(cluster.client.proceed() == "" && cluster.client.isClosed)
    }

    @Test("the loss of the last message is noticed within a second")
    func lastMessage() {
        subscribe(to: "news")
        publishUnheard()
        cluster.run(for: .milliseconds(1200))
        #expect(cluster.client.proceed() == "" && cluster.client.isClosed)
    }

    @Test("a gap leaves the channel of key tracking alone, which invalidates its keys itself")
    func tracking() {
        subscribe(to: "__redis__:invalidate")
        publishUnheard()
        publish("second")
        #expect(cluster.client.proceed() == "" && !cluster.client.isClosed)
    }

    @Test("subscribers stay connected when a peer restarts")
    func restartedPeer() {
        subscribe(to: "news")
        publish("first")
        cluster.nodes[1].node.pubSub = PubSub(stream: 1)
        publish("second")
        cluster.run(for: .milliseconds(1200))
        #expect(cluster.client.proceed().hasSuffix("second\r\n") && !cluster.client.isClosed)
    }

    @Test(
        "a node that was paused or is cut off needs no peer to tell it", arguments: [false, true])
    func absence(isPaused: Bool) {
        subscribe(to: "news")
        cluster.run(for: .milliseconds(200))
        cluster.isolated = [0]
        if isPaused {
            cluster.nodes[0].pause(for: .seconds(6))
        } else {
            cluster.run(for: .seconds(6))
        }
        #expect(cluster.client.proceed() == "" && cluster.client.isClosed)
    }

    @Test("a subscriber that returns to a node that is still cut off is disconnected again")
    func lastingIsolation() {
        cluster.isolated = [0]
        cluster.run(for: .seconds(6))
        subscribe(to: "news")
        cluster.run(for: .seconds(1))
        #expect(cluster.client.proceed() == "" && !cluster.client.isClosed)
        cluster.run(for: .seconds(5))
        #expect(cluster.client.proceed() == "" && cluster.client.isClosed)
    }

    @Test(
        "a silent peer that restarts may have published, unless it was heard in between",
        arguments: [false, true])
    func silentPeer(isHeardAgain: Bool) {
        subscribe(to: "news")
        cluster.isolated = [1]
        cluster.run(for: .seconds(3))
        if isHeardAgain {
            cluster.isolated = []
            cluster.run(for: .milliseconds(1200))
        }
        #expect(cluster.client.proceed() == "" && !cluster.client.isClosed)
        announcePeers(to: cluster.nodes[0]) { $0 == cluster.nodes[1].node.id ? 9 : 0 }
        cluster.run(for: .milliseconds(200))
        #expect(cluster.client.proceed() == "" && cluster.client.isClosed != isHeardAgain)
    }

    @Test("a starting node keeps its messages until it has connected")
    func startingPublisher() {
        subscribe(to: "news")
        let test = cluster.nodes[1]
        let peer = cluster.nodes[0].node.id
        test.node.handle(.linkDown(peer), at: test.now)
        announcePeers(to: test, liveness: .alive) { _ in 1 }
        test.node.holdRequestsWhileConnecting()
        publish("first")
        test.node.handle(.linkUp(peer), at: test.now)
        cluster.run(for: .milliseconds(1200))
        #expect(cluster.client.proceed().hasSuffix("first\r\n") && !cluster.client.isClosed)
    }

    @Test("the stream of a Swift client ends with an error after a gap")
    func stream() throws {
        let test = cluster.nodes[0]
        func call(_ request: SubscriptionRequest) -> Response? {
            test.node.effects = []
            test.change {
                $0.pubSub.handle(
                    request, .none, RequestID(session: 5, number: 1), $0.context,
                    $0.replica)
            }
            guard case .reply(let response, _)? = test.effects.last else { return nil }
            return response
        }
        _ = call(.open(names: ["news"], arePatterns: false))
        publishUnheard()
        publish("second")
        guard case .failure(let failure)? = call(.next(stream: 1)) else {
            Issue.record("the stream is still open")
            return
        }
        #expect(failure.code == .disconnected)
    }

    @Test("a successor publishes the keyspace events that a failed master had left")
    func failedMaster() {
        subscribe(to: "__keyevent@0__:set")
        // The first review would take over the events too, because the epoch is new to it.
        cluster.run(for: .milliseconds(200))
        cluster.store("k", on: [0, 1, 2])
        for test in cluster.nodes { test.node.distributeChanges() }
        failMaster()
        cluster.run(for: .milliseconds(300))
        let output = cluster.client.proceed()
        #expect(output.split(separator: "\r\n").count { $0 == "k" } == 1)
        #expect(!cluster.client.isClosed)
    }

    @Test("a successor does not repeat the keyspace events that the master must have published")
    func publishedEvents() {
        subscribe(to: "__keyevent@0__:set")
        cluster.store("k", on: [0, 1, 2])
        cluster.run(for: .seconds(2))
        #expect(cluster.client.proceed().hasSuffix("$1\r\nk\r\n"))
        failMaster()
        cluster.run(for: .milliseconds(300))
        #expect(cluster.client.proceed() == "" && !cluster.client.isClosed)
    }

    @Test(
        "dropped keyspace events disconnect only their subscribers", .long,
        arguments: [("__keyevent@0__:set", true), ("news", false)])
    func overflow(channel: String, isClosed: Bool) {
        _ = TestRedisClient(cluster.nodes[2]).call("SUBSCRIBE", "__keyevent@0__:set")
        subscribe(to: channel)
        // The store records at most 10,000 changes for one event.
        for number in 0...10_000 { cluster.store(GrepvineKey("k\(number)"), on: [1]) }
        cluster.run(for: .milliseconds(1200))
        _ = cluster.client.proceed()
        #expect(cluster.client.isClosed == isClosed)
    }
}
