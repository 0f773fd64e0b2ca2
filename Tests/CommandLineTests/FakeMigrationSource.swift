import GrepvineDistCore
import Synchronization

@testable import GrepvineDataTypes

/// The state of a fake Redis server that answers the commands of `import --from`. SCAN returns two
/// keys at a time.
final class FakeMigrationSource: Sendable {
    struct Item: Sendable {
        var name: [UInt8]
        var database = 0
        var type = "string"
        var payload: [UInt8]?
        var expiry: Int64 = -1

        init(_ name: String, _ text: String = "v", _ type: GrepvineContentType = .bytes) {
            self.name = Array(name.utf8)
            payload = RedisDump.encoded(StoredValue(Array(text.utf8), type))
        }

        func with(_ change: (inout Item) -> Void) -> Item {
            var copy = self
            change(&copy)
            return copy
        }
    }

    /// A failure that replaces the server's usual reply to a command.
    enum Fault {
        case reply(String)
        case disconnect
    }

    /// Returns the fault for a command, given its name and how often it has been received.
    typealias Faults = @Sendable (String, Int) -> Fault?

    private let items: [Item]
    private let faults: Faults
    private let received = Mutex<[String: [[String]]]>([:])

    init(_ items: [Item], faults: @escaping Faults = { _, _ in nil }) {
        self.items = items
        self.faults = faults
    }

    /// Returns the arguments of each command with this name so far.
    func commands(_ name: String) -> [[String]] { received.withLock { $0[name] ?? [] } }

    static func bulk(_ text: String) -> String { "$\(text.utf8.count)\r\n\(text)\r\n" }

    private static func bulk(_ bytes: [UInt8]) -> [UInt8] {
        Array("$\(bytes.count)\r\n".utf8) + bytes + [13, 10]
    }

    func session() -> FakeRedisServer.Session {
        var database = 0
        var transaction: [[UInt8]]?
        return { [self] command in
            let words = command.map { String(decoding: $0, as: UTF8.self) }
            let count = received.withLock {
                $0[words[0], default: []].append(Array(words.dropFirst()))
                return $0[words[0], default: []].count
            }
            switch faults(words[0], count) {
            case .reply(let text)?: return Array(text.utf8)
            case .disconnect?: return nil
            case nil: break
            }
            switch words[0] {
            case "SELECT": database = Int(words[1]) ?? 0
            case "MULTI": transaction = []
            case "EXEC":
                let replies = transaction.take() ?? []
                return Array("*\(replies.count)\r\n".utf8) + replies.joined()
            default:
                let reply = reply(words, key: command.last ?? [], database)
                guard transaction != nil else { return reply }
                transaction?.append(reply)
                return Array("+QUEUED\r\n".utf8)
            }
            return Array("+OK\r\n".utf8)
        }
    }

    private func reply(_ words: [String], key: [UInt8], _ database: Int) -> [UInt8] {
        let keys = items.filter { $0.database == database }
        let item = keys.first { $0.name == key }
        switch words[0] {
        case "INFO":
            let lines = Dictionary(grouping: items, by: \.database)
                .map { "db\($0.key):keys=\($0.value.count),expires=0\r\n" }
            return Self.bulk(Array(("run_id:a\r\n# Keyspace\r\n" + lines.joined()).utf8))
        case "SCAN":
            let start = Int(words[1]) ?? 0
            let page = keys.dropFirst(start).prefix(2)
            let cursor = Self.bulk("\(start + 2 < keys.count ? start + 2 : 0)")
            return Array("*2\r\n\(cursor)*\(page.count)\r\n".utf8)
                + page.flatMap { Self.bulk($0.name) }
        case "TYPE": return Array("+\(item?.type ?? "none")\r\n".utf8)
        case "MEMORY": return Array(":\(item?.payload?.count ?? 0)\r\n".utf8)
        case "PEXPIRETIME": return Array(":\(item?.expiry ?? -2)\r\n".utf8)
        case item?.type == "ReJSON-RL" ? "JSON.GET" : "DUMP":
            return item?.payload.map { Self.bulk($0) } ?? Array("$-1\r\n".utf8)
        case "AUTH": return Array("+OK\r\n".utf8)
        default: return Array("-ERR unknown command\r\n".utf8)
        }
    }
}
