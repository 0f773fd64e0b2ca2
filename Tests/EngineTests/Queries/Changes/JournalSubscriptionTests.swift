import GrepvineDistCore
import GrepvineSimulation
import GrepvineStorage
import TestSupport
import Testing

@testable import GrepvineEngine
@testable import GrepvineNodeCore
@testable import GrepvineQueries
@testable import NodeTestSupport

@Suite("Subscriptions to a journal")
struct JournalSubscriptionTests {
    private static let filters = [ChangeFilter(), ChangeFilter(grep: GrepQuery("v"))]

    @Test("every kind of write is one entry, also that of a chunked collection")
    func writePaths() {
        let reader = JournalReader { $0.limits.chunkSize = 64 }
        reader.subscribe()
        reader.cluster.delayed = nil
        let elements = (0..<100).map { "element-\($0)" }
        let cases: [(command: [String], entries: [String])] = [
            (["SET", "a", "1"], ["set a"]), (["INCR", "a"], ["set a"]),
            (["EXPIRE", "a", "100"], ["set a"]), (["DEL", "a"], ["delete a"]),
            (["MSET", "b", "1", "c", "2"], ["set b", "set c"]),
            (["RPUSH", "list"] + elements, ["set list"]), (["FLUSHALL"], ["flush"]),
        ]
        for (command, entries) in cases {
            let start = reader.owner.node.journalService.journal?.entries.head ?? 0
            _ = reader.cluster.call([command])
            let end = reader.owner.node.journalService.journal?.entries.head ?? 0
            #expect(Int(end - start) == entries.count, "\(command[0])")
            #expect(reader.read().map(\.summary).sorted() == entries)
        }
    }

    @Test("a filter selects by prefix and scope, and expiries only on request")
    func selection() {
        let reader = JournalReader()
        reader.subscribe(ChangeFilter(prefix: Array("a/".utf8)), as: 1)
        reader.subscribe(ChangeFilter(scope: .matching("a*1", "a*", "b?")), as: 2)
        reader.subscribe(ChangeFilter(prefix: Array("b".utf8), includesExpiries: true), as: 3)
        for key: GrepvineKey in ["a/1", "a", "@db1/a/2", "b12"] { reader.write(key) }
        reader.write("b1", expiry: reader.owner.now.wall + .milliseconds(10))
        reader.advance(.milliseconds(1500))
        #expect(reader.read(1).map(\.summary) == ["set a/1"])
        #expect(reader.read(2).map(\.summary) == ["set a/1", "set a", "set @db1/a/2", "set b1"])
        #expect(reader.read(3).map(\.summary) == ["set b12", "set b1", "expire b1"])
    }

    @Test(
        "readers that pause and resume end with the model's state", .long,
        arguments: 1...3 as ClosedRange<UInt64>)
    func model(seed: UInt64) throws {
        var generator = SeededGenerator(testSeed: seed)
        let reader = JournalReader()
        var id: UInt64 = 1
        var model: [GrepvineKey: GrepvineVersion] = [:]
        var seen: [GrepvineKey: GrepvineVersion] = [:]
        let filter = ChangeFilter(prefix: Array("1".utf8))
        reader.subscribe(filter, maxEntries: 3)
        for _ in 0..<1000 {
            let key = GrepvineKey("\(generator.next() % 30)")
            switch generator.next() % 20 {
            case 0:
                let position = try #require(reader.batches[id]?.last).reached
                reader.send(.journalCancel, as: id)
                id += 1
                reader.subscribe(filter, from: .position(position), maxEntries: 3, as: id)
            case 1...3: reader.grant(id)
            case 4...7: reader.advance(.milliseconds(1))
            case let choice: model[key] = reader.write(key, choice == 8 ? nil : "v")
            }
        }
        _ = reader.read(id)
        for batch in (1...id).flatMap({ reader.batches[$0] ?? [] }) {
            #expect(batch.entries.count <= 3 && !batch.followsHole)
            for case .change(let key, let state) in batch.entries.map(\.content) {
                #expect(state.version > seen[key] ?? .zero)
                seen[key] = state.version
            }
        }
        #expect(seen == model.filter { $0.key.bytes.starts(with: filter.prefix) })
        #expect(reader.batches[id]?.last?.isAtHead == true)
    }

    @Test("a burst beyond the queues and buffers is read in full", arguments: filters)
    func burst(filter: ChangeFilter) {
        let reader = JournalReader()
        reader.subscribe(filter)
        for number in 0..<4200 { reader.write(GrepvineKey("\(number)")) }
        reader.advance(.milliseconds(10))
        let kind = filter.grep == nil ? "set" : "hit"
        #expect(reader.read().map(\.summary) == (0..<4200).map { "\(kind) \($0)" })
    }

    @Test(
        "a trimmed position resumes at the oldest entry, after a hole", arguments: filters)
    func trimmed(filter: ChangeFilter) throws {
        let reader = JournalReader { $0.limits.maxJournalMemory = 4096 }
        let start = try #require(reader.subscribe(filter)).reached
        for number in 0..<200 { reader.write(GrepvineKey("\(number)")) }
        let count = reader.read().count
        let batch = try #require(reader.batches[1]?[1])
        #expect(batch.followsHole && batch.oldest > 0 && count == 200 - batch.oldest)
        #expect(reader.batches[1]?.count(where: \.followsHole) == 1)
        let others = [
            start, JournalPosition(journal: start.journal, offset: 201),
            JournalPosition(journal: start.journal + 1, offset: 199),
        ]
        for (id, position) in zip(2..., others) {
            let first = reader.subscribe(filter, from: .position(position), as: UInt64(id))
            #expect(first?.followsHole == true && first?.reached.offset == batch.oldest)
        }
    }

    @Test("trimming causes no hole for a reader that selects none of the entries")
    func quietReader() {
        let reader = JournalReader { $0.limits.maxJournalMemory = 512 << 10 }
        reader.subscribe(ChangeFilter(prefix: Array("quiet".utf8)))
        for _ in 0..<3 {
            reader.append(5000)
            reader.advance(PassPacing.minInterval)
        }
        reader.grant()
        reader.advance(.milliseconds(300))
        #expect(reader.batches[1]?.count == 1)
        reader.advance(.milliseconds(200))
        let progress = reader.batches[1]?.last
        #expect(progress?.reached.offset == 15_000 && progress?.followsHole == false)
        #expect(progress?.oldest ?? 0 > 0)
    }

    @Test("routing that exceeds the budget of one step continues in the next")
    func routingBudget() {
        let reader = JournalReader()
        for id in 2...40 as ClosedRange<UInt64> { reader.subscribe(as: id) }
        reader.subscribe(ChangeFilter(prefix: Array("quiet".utf8)))
        reader.write("quiet1")
        reader.append(2000)
        reader.write("quiet2")
        #expect(reader.read().map(\.summary) == ["set quiet1", "set quiet2"])
        #expect(reader.batches[1]?.map(\.isAtHead) == [true, false, true])
    }

    @Test("a large batch delays the next one, although the reader has given credit")
    func pacing() {
        let reader = JournalReader()
        reader.subscribe(maxEntries: 600)
        for number in 0..<601 { reader.write(GrepvineKey("\(number)")) }
        reader.grant()
        reader.advance(.zero)
        reader.advance(.milliseconds(3))
        reader.grant()
        reader.advance(.milliseconds(1))
        #expect(reader.batches[1]?.map(\.entries.count) == [0, 600])
        reader.advance(.milliseconds(10))
        #expect(reader.batches[1]?.map(\.entries.count) == [0, 600, 1])
    }

    @Test("only the latest version is read, also of a partition that has moved away")
    func movedAway() {
        let reader = JournalReader()
        let start = reader.subscribe()?.reached ?? JournalPosition(journal: 0, offset: 0)
        reader.write("a")
        let latest = reader.write("a")
        reader.cluster.install(reader.cluster.topology(ownedBy: [1, 2]))
        _ = reader.owner.node.replica.drop(Partition(of: GrepvineKey("a")))
        reader.subscribe(Self.filters[1], from: .position(start), as: 2)
        #expect(reader.read(1) == [.change("a", ChangedState(version: latest, kind: .set))])
        #expect(reader.read(2) == [.unsearched("a", latest)])
        #expect(reader.inspect(["a"], from: start).first?.state?.version == latest)
    }

    @Test("followers at the head share one task, and each gets the hits of its pattern and scope")
    func sharedTask() {
        let reader = JournalReader()
        for id in 1...20 as ClosedRange<UInt64> {
            let scope: KeyScope? = id == 20 ? .matching("b*") : nil
            reader.subscribe(ChangeFilter(scope: scope, grep: GrepQuery("<\(id % 10)>")), as: id)
        }
        reader.write("a", "<0>")
        reader.write("b", "<0> <1>")
        reader.write("c", "<1>")
        reader.write("c", nil)
        #expect(reader.read(10).map(\.summary) == ["hit a", "hit b"])
        #expect(reader.read(20).map(\.summary) == ["hit b"])
        #expect(reader.read(1).map(\.summary) == ["hit b"])
        #expect(reader.read(2).isEmpty && reader.tasks == 1)
    }

    @Test("a pattern that does not compile ends the subscription")
    func invalidPattern() {
        let reader = JournalReader()
        reader.subscribe(ChangeFilter(grep: GrepQuery("(")))
        reader.write("a")
        reader.advance(.milliseconds(5))
        #expect(reader.batches[1]?.last?.status == .invalid)
        #expect(reader.owner.node.pendingWork.journalSubscriptions == 0)
    }

    @Test("duplicate messages produce no second batch, and an idle subscription is closed")
    func duplicatesAndTimeout() {
        let reader = JournalReader { $0.timeouts.idleStream = .seconds(1) }
        reader.subscribe()
        reader.subscribe()
        reader.write("a")
        reader.send(JournalCreditMessage(batch: 0))
        reader.advance(.milliseconds(1200))
        #expect(reader.batches[1]?.count == 1)
        reader.grant()
        #expect(reader.batches[1]?.last?.status == .closed)
    }

    @Test("an inspection of recent versions builds the index only for a reader that is far behind")
    func inspectionWithoutIndex() throws {
        let reader = JournalReader()
        let start = try #require(reader.subscribe()).reached
        reader.send(.journalCancel)
        reader.advance(.milliseconds(600))
        reader.write("a")
        reader.append(66_000)
        reader.write("b")
        let bytes = reader.owner.node.journalService.journal?.entries.bytes
        let recent = JournalPosition(journal: start.journal, offset: 66_000)
        #expect(reader.inspect(["a", "b"], from: recent).map(\.isUnread) == [false, true])
        #expect(reader.owner.node.journalService.journal?.entries.bytes == bytes)
        #expect(reader.inspect(["a", "b"], from: start).map(\.isUnread) == [true, true])
        #expect(reader.owner.node.journalService.journal?.entries.bytes != bytes)
    }

    @Test("an inspection reports unread entries, and has a floor only for a known position")
    func inspection() throws {
        let reader = JournalReader()
        reader.write("before")
        let first = try #require(reader.subscribe())
        reader.write("read", expiry: reader.owner.now.wall + .milliseconds(10))
        let position = JournalPosition(journal: first.reached.journal, offset: 1)
        reader.write("unread", nil)
        reader.advance(.milliseconds(1500))
        let items = reader.inspect(["before", "read", "unread", "absent"], from: position)
        #expect(items.map(\.state?.kind) == [.set, .expire, .delete, nil])
        #expect(items.map(\.isUnread) == [false, false, true, false])
        #expect(items.map(\.isExpiryUnread) == [false, true, false, false])
        #expect(items.map(\.wasJournaled) == [false, true, true, false])
        #expect(items.allSatisfy { $0.floor == first.coverage?.version })
        // A reader that began after the write has been given only the expiry.
        let late = reader.inspect(["read"], from: position, enteredAt: 1)
        #expect(late.map(\.wasJournaled) == [false] && late.map(\.wasExpiryJournaled) == [true])
        let unknown = reader.inspect(["read"], from: JournalPosition(journal: 2, offset: 1))
        #expect(unknown.map(\.isUnread) == [true] && unknown[0].floor == nil)
    }
}
