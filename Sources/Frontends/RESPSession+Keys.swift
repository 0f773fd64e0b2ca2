import GrepvineDistCore
package import GrepvineEngine
import GrepvineStorage
import GrepvineTransport

/// What KEYS, SCAN and DBSIZE ask of the cluster.
struct KeyWalk {
    let form: RESPForm
    let filter: KeyFilter
    /// Go on until there are no more.
    var isOfAll = false
    var cursor: UInt64 = 0
    /// So many keys are asked for at a time.
    var limit = RESPSession.keysPerPage
}

/// KEYS: all pages of a SCAN in one reply.
struct KeyCollection {
    /// In bytes; past it the reply says to use SCAN.
    private static let most = 32 << 20

    let filter: KeyFilter
    /// RANDOMKEY.
    let needsOne: Bool
    /// Whether all keys are collected. RANDOMKEY does so when there are few; among many, it starts
    /// somewhere in the middle and takes any.
    let isOfAll: Bool
    /// The scan has wrapped around to the beginning.
    private var hasTurned = false
    private(set) var keys: [Key] = []
    private var bytes = 0

    init(_ filter: KeyFilter, needsOne: Bool = false, isOfAll: Bool = true) {
        self.filter = filter
        self.needsOne = needsOne
        self.isOfAll = isOfAll
    }

    /// Whether there is more to ask for behind this page.
    mutating func goesOn(behind page: KeysPage) -> Bool {
        guard !isOfAll else { return page.cursor != 0 && !isFull }
        guard keys.isEmpty else { return false }
        defer { if page.cursor == 0 { hasTurned = true } }
        return page.cursor != 0 || !hasTurned
    }

    var isFull: Bool { bytes > Self.most }

    mutating func add(_ page: KeysPage) {
        for key in page.keys {
            guard let name = filter.name(of: key.bytes) else { continue }
            keys.append(Key(name))
            bytes += name.count + 16
        }
    }

    static let tooMany = Failure(
        .tooLarge, "the names of these keys are longer than \(most) bytes; use SCAN")
}

extension RESPSession {
    /// So many keys are asked for at a time.
    static let keysPerPage = 10_000

    /// DBSIZE.
    func countKeys(_ arguments: Arguments, node: inout Node, output: borrowing IOBuffer) {
        let filter = KeyFilter(database: database)
        walk(
            KeyWalk(form: .keyCount, filter: filter, isOfAll: database > 0), arguments,
            node: &node, output: output)
    }

    /// KEYS.
    func listKeys(_ arguments: Arguments, node: inout Node, output: borrowing IOBuffer) {
        let filter = KeyFilter(pattern: Array(arguments[1]), database: database)
        walk(
            KeyWalk(form: .allKeys, filter: filter, isOfAll: true), arguments, node: &node,
            output: output)
    }

    /// RANDOMKEY.
    func chooseKey(_ arguments: Arguments, node: inout Node, output: borrowing IOBuffer) {
        var walk = KeyWalk(form: .anyKey, filter: KeyFilter(database: database))
        if node.store.liveKeys > 1000 {
            walk.cursor = node.keyQueries.anyCursor(&node.ground)
            walk.limit = 16
        } else {
            walk.isOfAll = true
        }
        self.walk(walk, arguments, node: &node, output: output)
    }

    func scan(_ arguments: Arguments, node: inout Node, output: inout IOBuffer) {
        do throws(RESPArgumentError) {
            var options = try ScanOptions.parse(arguments)
            options.filter.database = database
            walk(
                KeyWalk(
                    form: .keys(options.filter), filter: options.filter, cursor: options.cursor,
                    limit: options.count),
                arguments, node: &node, output: output)
        } catch {
            respond(&output) { $0.appendError(error.text) }
        }
    }

    private func walk(
        _ walk: KeyWalk, _ arguments: Arguments, node: inout Node, output: borrowing IOBuffer
    ) {
        ask(
            Asking(.walk(walk), walk.form, parts: 1, standsAlone: true), arguments, node: &node,
            output: output)
    }

    /// FLUSHALL and FLUSHDB. ASYNC and SYNC are the same: the mark is set at once.
    func flush(
        onlyDatabase: Bool = false, _ arguments: Arguments, node: inout Node,
        output: inout IOBuffer
    ) {
        guard
            arguments.dropFirst().allSatisfy({ ["SYNC", "ASYNC"].contains(text($0).uppercased()) })
        else { return respond(&output) { $0.appendError(RESPArgumentError.syntax.text) } }
        var question = Asking.Question.flush
        if onlyDatabase {
            let words = [Workspace.emptying] + (database > 0 ? ["\(database)"] : [])
            question = .program(Program(.command(words.map { Array($0.utf8) })))
        }
        ask(
            Asking(question, .operation, parts: 1, standsAlone: true), arguments, node: &node,
            output: output)
    }

    /// KEYS and DBSIZE take all pages, SCAN one.
    func begin(_ walk: KeyWalk, _ request: RequestID, node: inout Node) {
        queue.append(walk.form, version)
        if case .anyKey = walk.form {
            collections[request.number] = KeyCollection(
                walk.filter, needsOne: true, isOfAll: walk.isOfAll)
        } else if walk.isOfAll {
            collections[request.number] = KeyCollection(walk.filter)
        }
        if case .keyCount = walk.form, !walk.isOfAll {
            return node.keyQueries.count(request, &node.ground)
        }
        node.keyQueries.scan(
            from: walk.cursor, limit: walk.limit, kind: walk.filter.kind, request, &node.ground)
    }

    /// True when the page belongs to a KEYS that goes on.
    func collect(_ page: inout KeysPage, _ number: UInt64, node: inout Node) -> Bool {
        guard var collection = collections[number] else { return false }
        collection.add(page)
        guard collection.goesOn(behind: page) else {
            collections[number] = nil
            if var program = programs[number] {
                program.names[collection.filter.pattern ?? []] = collection.keys
                programs[number] = program
                node.run(program, RequestID(session: id, number: number))
                return true
            }
            page.keys = collection.keys
            if collection.needsOne, !page.keys.isEmpty {
                let place = node.keyQueries.anyNumber(&node.ground) % UInt64(page.keys.count)
                page.keys = [page.keys[Int(place)]]
            }
            page.count = collection.isFull ? KeysPage.refusal.count : UInt64(page.keys.count)
            return false
        }
        collections[number] = collection
        node.keyQueries.scan(
            from: page.cursor, limit: Self.keysPerPage, RequestID(session: id, number: number),
            &node.ground)
        return true
    }

    /// A program needs the names of keys: then it begins anew.
    package func find(_ pattern: [UInt8], for number: UInt64, node: inout Node) {
        let isOfAll = pattern == Array(Workspace.otherDatabases.utf8)
        collections[number] = KeyCollection(
            KeyFilter(
                pattern: pattern, database: isOfAll ? nil : database, isForScript: true))
        node.keyQueries.scan(
            from: 0, limit: Self.keysPerPage, RequestID(session: id, number: number), &node.ground)
    }

    /// A script that turns out to touch more than its one key goes on as a program.
    func goesOn(_ response: Response, _ number: UInt64, node: inout Node) -> Bool {
        guard var program = programs[number] else { return false }
        let request = RequestID(session: id, number: number)
        switch response {
        case .operated(.error(ScriptRun.needsMore), _): break
        // FLUSHDB goes on in steps, or has found that there is nothing but this database.
        case .operated(Workspace.isNotDone, _):
            program.names = [:]
            programs[number] = program
        case .operated(Workspace.isOnlyDatabase, _):
            programs[number] = nil
            node.handle(.request(.flush, request, deadline: nil), at: node.now)
            return true
        default:
            programs[number] = nil
            return false
        }
        node.run(program, request)
        return true
    }
}
